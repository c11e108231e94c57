# A lab of five machines: servers n1, n2 and n3, clients n4 and n5, on 172.20.20.10 to .14.
#
#   cargo build --release        # on this machine; the lab uses these programs
#   vagrant up                   # all five, or: vagrant up n1 n2
#   vagrant ssh n1               # `agent`, `consul` (a link to it) and `console` are on the PATH
#
# No agent is started, so that a cluster can be set up by hand. To run them as services:
#   vagrant ssh n1 -c 'sudo systemctl start quorate'

MACHINES = { "n1" => "server", "n2" => "server", "n3" => "server", "n4" => "client", "n5" => "client" }

Vagrant.configure("2") do |config|
  config.vm.box = "debian/bookworm64"
  config.vm.synced_folder ".", "/vagrant", disabled: true
  config.vm.synced_folder "target/release", "/opt/quorate", create: true
  config.vm.synced_folder "assets", "/opt/quorate-assets"

  MACHINES.each_with_index do |(name, role), at|
    config.vm.define name do |machine|
      address = "172.20.20.#{10 + at}"
      machine.vm.hostname = name
      machine.vm.network "private_network", ip: address
      machine.vm.provision "shell", path: "assets/lab/provision", args: [role, address]
      machine.vm.provider("virtualbox") { |box| box.memory = 512 }
    end
  end
end
