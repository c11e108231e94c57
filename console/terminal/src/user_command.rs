//! Runs a user's command in the shell, while the console has left its screen.

use std::ffi::OsString;
use std::io::{self, Write};
use std::process::Command;

use console_platform::TerminalInput;
use console_ui::messages::user_command::Invocation;
use console_ui::update::user_command::PREFIX;
use crossterm::event::Event;
use crossterm::terminal::{disable_raw_mode, enable_raw_mode};
use shared_client::Settings;
use shared_i18n::t;

/// Runs a user's command, blocks until it ends, and returns its exit code.
pub(crate) fn run(invocation: &Invocation, agent: Option<&Settings>, input: &mut TerminalInput) -> io::Result<i32> {
    // Keys that were meant for the screen must not reach the shell of another host.
    enable_raw_mode()?;
    input.discard_keys();
    disable_raw_mode()?;
    let code = console_platform::run_in_foreground(&mut shell(invocation, agent))?;
    if code != 0 || invocation.command.waits {
        wait_for_key(input)?;
    }
    Ok(code)
}

fn shell(invocation: &Invocation, agent: Option<&Settings>) -> Command {
    let mut shell = console_platform::shell_with_literal_variables(&invocation.command.script);
    // Remove inherited variables with the prefix of the row's variables, which would pass for values of the row.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with(PREFIX)) {
        shell.env_remove(name);
    }
    shell.envs(invocation.variables.iter().map(|(name, value)| (format!("{PREFIX}{name}"), value)));
    for (name, value) in connection(agent.map(Settings::as_sent).unwrap_or_default(), invocation.command.gets_token) {
        match value {
            Some(value) => shell.env(name, value),
            None => shell.env_remove(name),
        };
    }
    shell
}

/// The values of Consul's environment variables for this agent. All are set or removed, because inherited ones may
/// belong to another cluster.
fn connection(mut agent: Settings, gets_token: bool) -> [(&'static str, Option<OsString>); 11] {
    // The console has emptied a pipe, so the command gets the token itself.
    if agent.token_file.as_deref().is_some_and(shared_files::pipe::is_pipe)
        && let Ok(token) = agent.effective_token()
    {
        agent.token = token;
        agent.token_file = None;
    }
    let server_name = agent.server_name().map(OsString::from);
    let secret = |value: Option<OsString>| if gets_token { value } else { None };
    [
        ("CONSUL_HTTP_ADDR", Some(agent.address.into())),
        ("CONSUL_HTTP_SSL", Some(agent.is_tls.to_string().into())),
        ("CONSUL_HTTP_SSL_VERIFY", Some(agent.is_verified.to_string().into())),
        ("CONSUL_CACERT", agent.ca_file.map(Into::into)),
        ("CONSUL_CAPATH", agent.ca_path.map(Into::into)),
        ("CONSUL_CLIENT_CERT", agent.client_cert.map(Into::into)),
        ("CONSUL_CLIENT_KEY", agent.client_key.map(Into::into)),
        ("CONSUL_TLS_SERVER_NAME", server_name),
        ("CONSUL_HTTP_TOKEN", secret(agent.token.map(Into::into))),
        ("CONSUL_HTTP_TOKEN_FILE", secret(agent.token_file.map(Into::into))),
        ("CONSUL_HTTP_AUTH", secret(agent.basic_auth.map(|(user, password)| format!("{user}:{password}").into()))),
    ]
}

fn wait_for_key(input: &mut TerminalInput) -> io::Result<()> {
    let mut out = io::stdout();
    enable_raw_mode()?;
    input.discard_keys();
    let asked = write!(out, "\r\n{}\r\n", t!("Press a key to return to the console.")).and_then(|()| out.flush());
    let read = asked.and_then(|()| {
        while !input.read_blocking()?.iter().any(Event::is_key_press) {}
        Ok(())
    });
    disable_raw_mode()?;
    read
}

#[cfg(all(test, unix))]
mod tests {
    use console_ui::messages::connection::AgentId;
    use console_ui::messages::user_command::UserCommand;

    use super::*;

    #[test]
    fn a_value_is_one_word_even_without_quotes() {
        for value in ["a -b", "*", "$(echo x); `echo y` 'z' \"w\""] {
            let command = UserCommand { script: "printf '<%s>' $QUORATE_ID".into(), ..UserCommand::default() };
            let invocation = Invocation { command, variables: [("ID".into(), value.into())].into(), agent: AgentId(0) };
            let output = shell(&invocation, None).output().expect("the shell runs");
            assert_eq!(String::from_utf8_lossy(&output.stdout), format!("<{value}>"));
        }
    }
}
