//! Decides which of the user's options a login overrides. All others stay as `ssh_config` has them.

use super::Prompts;

/// The options that every tunnel depends on.
const REQUIRED: [&str; 4] = [
    // The user's forwardings would take ports from their own sessions. The tunnel is added after the login, through the
    // control socket of this master.
    "ClearAllForwardings=yes",
    "ControlMaster=yes",
    // A master in the background would outlive this process.
    "ControlPersist=no",
    // Only this level logs why a forwarded connection has failed.
    "LogLevel=INFO",
];

/// Returns the options for a login. `configured` is the output of `ssh -G`.
pub(super) fn for_login(configured: &str, prompts: Prompts, needs_known_key: bool) -> Vec<&'static str> {
    let value = |name| configured.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    let mut options = REQUIRED.to_vec();
    // OpenSSH before 8.7 refuses this option.
    if value("forkafterauthentication").is_some() {
        options.push("ForkAfterAuthentication=no");
    }
    match value("stricthostkeychecking") {
        Some("true" | "ask" | "accept-new") if !needs_known_key => {}
        // With `no`, a host with a changed key gets a login, and `ssh` drops only the forwardings that it has by then.
        Some("false") if !needs_known_key => options.push("StrictHostKeyChecking=accept-new"),
        _ => options.push("StrictHostKeyChecking=yes"),
    }
    // The timeout also covers the start of a proxy, which may wait for a second factor.
    let is_direct = value("proxycommand").is_none() && value("proxyjump").is_none();
    if is_direct && value("connecttimeout") == Some("none") {
        options.push("ConnectTimeout=10");
    }
    if value("serveraliveinterval") == Some("0") {
        options.push("ServerAliveInterval=5");
        // These messages also limit the silence of a host that waits for a second factor.
        let is_count_default = value("serveralivecountmax") == Some("3");
        options.extend((prompts == Prompts::Allowed && is_count_default).then_some("ServerAliveCountMax=12"));
    }
    options.extend((prompts == Prompts::Refused).then_some("BatchMode=yes"));
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_only_defaults_and_a_proxy_gets_none() {
        for (configured, expected) in [
            ("connecttimeout none\nserveraliveinterval 0", &["ConnectTimeout=10", "ServerAliveInterval=5"][..]),
            ("connecttimeout 30\nserveraliveinterval 60", &[]),
            ("connecttimeout none\nproxyjump bastion", &[]),
            ("connecttimeout none\nproxycommand ask-code %h", &[]),
        ] {
            let mut options = for_login(configured, Prompts::Refused, false);
            options.retain(|option| option.starts_with("Connect") || option.starts_with("ServerAlive"));
            assert_eq!(options, expected, "{configured}");
        }
    }

    #[test]
    fn no_configuration_accepts_a_changed_host_key() {
        for (configured, needs_known_key, expected) in [
            ("stricthostkeychecking ask", false, None),
            ("stricthostkeychecking accept-new", false, None),
            ("stricthostkeychecking false", false, Some("accept-new")),
            ("stricthostkeychecking false", true, Some("yes")),
            ("stricthostkeychecking accept-new", true, Some("yes")),
            ("", false, Some("yes")),
        ] {
            let options = for_login(configured, Prompts::Allowed, needs_known_key);
            let checking = options.iter().find_map(|option| option.strip_prefix("StrictHostKeyChecking="));
            assert_eq!(checking, expected, "{configured}");
        }
    }
}
