# A lab of five machines: servers n1, n2 and n3, clients n4 and n5, on 172.20.20.10 to .14.
#
#   cargo build --release        # on this machine; the lab uses these programs
#   assets/lab/box libvirt       # or virtualbox; builds the box, once
#   vagrant up                   # all five, or: vagrant up n1 n2
#   vagrant ssh n1               # `agent`, `consul` (a link to it) and `console` are on the PATH
#   vagrant rsync && vagrant provision      # after a new build
#
# No agent is started, so that a cluster can be set up by hand. To run them as services:
#   vagrant ssh n1 -c 'sudo systemctl start quorate'
#
# assets/lab/README.md has a walk through two hosts, and says what has been tested.

require "ipaddr"

MACHINES = { "n1" => "server", "n2" => "server", "n3" => "server", "n4" => "client", "n5" => "client" }

NETWORK = "172.20.20.0/24"
# VirtualBox allows only 192.168.56.0/21 on Linux and macOS, unless this file lists the ranges.
ALLOWED_RANGES = "/etc/vbox/networks.conf"

def network_allowed?
  return true if Vagrant::Util::Platform.windows? || !Vagrant::Util::Which.which("VBoxManage")
  return false unless File.readable?(ALLOWED_RANGES)

  ranges = File.readlines(ALLOWED_RANGES).grep(/^\s*\*/).flat_map { |line| line.scan(%r{\d+(?:\.\d+){3}/\d+}) }
  ranges.any? { |range| IPAddr.new(range).include?(IPAddr.new(NETWORK)) }
end

if ARGV.include?("up") && !network_allowed?
  warn "VirtualBox does not allow #{NETWORK} yet. Run this, then vagrant up again:"
  warn "  sudo mkdir -p /etc/vbox && echo '* #{NETWORK} 192.168.56.0/21' | sudo tee -a #{ALLOWED_RANGES}"
end

BOXES = File.join(__dir__, "target", "lab")
if ARGV.include?("up") && Dir.glob("*.box", base: BOXES).empty?
  abort "No box in #{BOXES}. Run assets/lab/box libvirt, or assets/lab/box virtualbox, then vagrant up again."
end

Vagrant.configure("2") do |config|
  # Built on this machine, since HashiCorp's catalog of boxes has closed. It runs programs that need glibc 2.41 or older.
  config.vm.box = "quorate-lab"
  ["virtualbox", "libvirt"].each do |provider|
    config.vm.provider provider do |box, override|
      box.memory = 1024
      override.vm.box_url = File.join(BOXES, "#{provider}.box")
    end
  end
  # The box's kernel has no driver for VirtualBox's default network card.
  config.vm.provider("virtualbox") { |box| box.default_nic_type = "virtio" }
  # Copied, since the box has no guest additions.
  config.vm.synced_folder ".", "/vagrant", disabled: true
  config.vm.synced_folder "target/release", "/opt/quorate", create: true, type: "rsync", rsync__exclude: ["*/"]
  config.vm.synced_folder "assets", "/opt/quorate-assets", type: "rsync"

  MACHINES.each_with_index do |(name, role), at|
    config.vm.define name do |machine|
      address = "172.20.20.#{10 + at}"
      machine.vm.hostname = name
      machine.vm.network "private_network", ip: address
      machine.vm.provision "shell", path: "assets/lab/provision", args: [role, address]
    end
  end
end
