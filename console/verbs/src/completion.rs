//! Completions for bash, zsh and fish, generated from the tables of verbs and flags.

use std::fmt::Write;

use color_eyre::eyre::{Result, bail};
use console_config::flags::{FLAGS, Flag};

use crate::cli::{Group, listed_verbs};

const SHELLS: [&str; 3] = ["bash", "zsh", "fish"];
const COLORS: &str = "auto always never 16 256";

pub(crate) fn script(shell: &str) -> Result<String> {
    match shell {
        "bash" => Ok(bash()),
        "zsh" => Ok(zsh()),
        "fish" => Ok(fish()),
        _ => bail!("completion needs the name of a shell: {}", SHELLS.join(", ")),
    }
}

fn bash() -> String {
    let names: Vec<&str> = listed_verbs().map(|verb| verb.name).collect();
    let flags: Vec<String> = FLAGS.iter().map(|flag| format!("--{}", flag.name)).collect();
    let free: Vec<String> = FLAGS
        .iter()
        .filter(|flag| flag.value.is_some_and(|value| !matches!(value, "FILE" | "WHEN")))
        .map(|flag| format!("--{}", flag.name))
        .collect();
    let names = names.join(" ");
    let flags = flags.join(" ");
    let free = free.join("|");
    let shells = SHELLS.join(" ");
    let kinds = kinds();
    format!(
        r#"# bash completion for console
_quorate_console() {{
    local current=${{COMP_WORDS[COMP_CWORD]}} words=
    case ${{COMP_WORDS[COMP_CWORD-1]}} in
        --config) mapfile -t COMPREPLY < <(compgen -f -- "$current"); return ;;
        --color) words="{COLORS}" ;;
        {free}) return ;;
        completion) words="{shells}" ;;
        get) words="{kinds}" ;;
        *)
            words="{flags}"
            [ "$COMP_CWORD" = 1 ] && words="{names} $words"
            ;;
    esac
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$current")
}}
complete -F _quorate_console console
"#
    )
}

fn zsh() -> String {
    let mut text = "#compdef console\n# zsh completion for console\nlocal -a verbs=(\n".to_owned();
    for verb in listed_verbs() {
        let _ = writeln!(text, "    {}", quoted(&format!("{}:{}", verb.name, verb.summary())));
    }
    text.push_str(")\n_arguments \\\n");
    for flag in FLAGS {
        let help = summary(flag).replace(['[', ']'], "");
        let value = match flag.value {
            None => String::new(),
            Some("FILE") => ":file:_files".to_owned(),
            Some("WHEN") => format!(":when:({COLORS})"),
            Some(value) => format!(":{}: ", value.replace(':', "\\:")),
        };
        // `--addr` may be repeated, which zsh marks with a star.
        let star = if flag.name == "addr" { "*" } else { "" };
        let _ = writeln!(text, "    {} \\", quoted(&format!("{star}--{}[{help}]{value}", flag.name)));
    }
    let shells = SHELLS.join(" ");
    let _ = writeln!(text, "    '1:subcommand:{{_describe verb verbs}}' \\\n    '2:argument:({shells} {})'", kinds());
    text
}

fn fish() -> String {
    let mut text = "# fish completion for console\ncomplete -c console -f\n".to_owned();
    for verb in listed_verbs() {
        let _ = writeln!(
            text,
            "complete -c console -n __fish_use_subcommand -a {} -d {}",
            verb.name,
            quoted(verb.summary())
        );
    }
    let shells = SHELLS.join(" ");
    let _ = writeln!(text, "complete -c console -n '__fish_seen_subcommand_from completion' -a '{shells}'");
    let _ = writeln!(text, "complete -c console -n '__fish_seen_subcommand_from get' -a '{}'", kinds());
    for flag in FLAGS {
        let value = match flag.value {
            None => String::new(),
            Some("FILE") => " -r -F".to_owned(),
            Some("WHEN") => format!(" -x -a '{COLORS}'"),
            Some(_) => " -x".to_owned(),
        };
        let help = summary(flag);
        let _ = writeln!(text, "complete -c console -l {}{value} -d {}", flag.name, quoted(help));
    }
    text
}

/// The kinds of `console get`.
fn kinds() -> String {
    Group::Lists.verbs().map(|verb| verb.name).collect::<Vec<_>>().join(" ")
}

/// The first line of a flag's help, without the default.
fn summary(flag: &Flag) -> &'static str {
    flag.help.lines().next().and_then(|line| line.split("  [").next()).unwrap_or_default()
}

/// Quotes a text in a way that works in all three shells, given that the texts of the tables have neither backslashes
/// nor quotes.
fn quoted(text: &str) -> String {
    format!("'{text}'")
}
