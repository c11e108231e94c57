//! The recovery popup for a lost quorum: the last known voters, a `peers.json` for the remaining servers, and the
//! steps to use it.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_cluster::server::ServerRow;
use shared_cluster::wording;
use shared_i18n::t;
use shared_text::format;

use super::state::Plan;
use crate::model::scene::Scene;
use crate::panes::popup::{Popup, WIDTH_MAX};
use crate::panes::short_names;
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, piece};

type Line = Vec<Piece<'static>>;

/// The width of the table of voters without their names. The IDs give way to the log positions.
const WIDTH_WITH_IDS: usize = 85;

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let plan = Plan::of(scene.model);
    let view = RecoveryView { scene, plan: &plan, columns: usize::from(area.width.min(WIDTH_MAX)).saturating_sub(4) };
    let quorum = plan.quorum;
    let up = quorum.up;
    let voters = quorum.voters;
    let need = quorum.need();
    let up = t!("   {up} of {voters} voters up, {need} needed", up, voters, need);
    let theme = scene.theme;
    let title = vec![piece(t!("Recovery"), theme.part(Part::Strong)), piece(up, theme.part(Part::Text))];
    let hint = if plan.file().is_some() && scene.model.playhead.is_none() {
        t!("w saves the file   esc closes")
    } else {
        t!("esc closes")
    };
    Popup { title, lines: &view.lines(), footer: &[], hint }.draw(scene, area, buf);
}

struct RecoveryView<'a> {
    scene: Scene<'a>,
    plan: &'a Plan<'a>,
    columns: usize,
}

impl RecoveryView<'_> {
    fn text(&self, text: impl Into<String>) -> Piece<'static> {
        piece(text.into(), self.scene.theme.part(Part::Text))
    }

    fn faint(&self, text: impl Into<String>) -> Piece<'static> {
        piece(text.into(), self.scene.theme.part(Part::Faint))
    }

    fn wrap(&self, prefix: &str, text: &str) -> Vec<Line> {
        let width = text_width::of(prefix);
        let parts = text_width::wrap(text, self.columns.saturating_sub(width)).into_iter().enumerate();
        let line = |(at, part): (usize, String)| {
            vec![self.faint(if at == 0 { prefix.to_owned() } else { " ".repeat(width) }), self.text(part)]
        };
        parts.map(line).collect()
    }

    fn lines(&self) -> Vec<Line> {
        let plan = self.plan;
        let theme = self.scene.theme;
        let mut lines = Vec::new();
        if let Some(rows) = plan.other_side(&self.scene.model.cluster.raft) {
            let names = rows.iter().map(|row| row.name()).collect::<Vec<_>>().join(", ");
            let text = t!(
                "{names} may be running, with a leader, behind a partition. Check on their hosts first: these steps \
                 would split the cluster.",
                names
            );
            lines.extend(self.wrap(&format!("{} ", theme.glyph(Mark::Warning)), &text));
            lines.push(Vec::new());
        }
        lines.extend(self.voters());
        lines.push(Vec::new());
        let servers_missing = plan.quorum.need().saturating_sub(plan.quorum.up);
        let advice = match servers_missing {
            0 => t!("Enough voters are up to elect a leader. First find out why they do not, on screens 3 and 5.")
                .to_owned(),
            1 => t!("First try to start one of the failed servers again: then no data is lost.").to_owned(),
            count => t!("First try to start {count} of the failed servers again: then no data is lost.", count),
        };
        lines.extend(self.wrap(&format!("{} ", theme.glyph(Mark::Good)), &advice));
        let partition_warning = t!(
            "A network partition looks the same from here. If the other servers are still running, these steps create \
             a second cluster."
        );
        lines.extend(self.wrap(&format!("{} ", theme.glyph(Mark::Warning)), partition_warning));
        lines.push(Vec::new());
        let Some(file) = plan.file() else {
            let text = t!(
                "This console knows no running voter and its ID. Restart it with the address of a remaining server \
                 (--addr)."
            );
            lines.extend(self.wrap("", text));
            return lines;
        };
        lines.push(vec![piece("raft/peers.json", theme.part(Part::Strong)), self.faint(t!("  in the data directory"))]);
        for line in file.lines() {
            // The lines of the file are wrapped, never cut, because an operator who cannot save the file copies it by
            // hand.
            let parts = text_width::wrap(line.trim_start(), self.columns.saturating_sub(2)).into_iter();
            lines.extend(parts.map(|part| vec![self.text(format!("  {part}"))]));
        }
        lines.push(Vec::new());
        lines.extend(self.steps());
        lines
    }

    /// The table of voters and their log positions.
    fn voters(&self) -> Vec<Line> {
        let model = self.scene.model;
        let theme = self.scene.theme;
        let name_width = self.plan.rows.iter().map(|row| text_width::of(row.name())).max().unwrap_or(4).clamp(4, 16);
        let shows_ids = self.columns >= name_width + WIDTH_WITH_IDS;
        let id_header = if shows_ids { format!("{:37}", "ID") } else { String::new() };
        let mut lines = vec![vec![
            self.faint(format!("  {:name_width$} {id_header}{:22}{:8} TERM  LAST LOG", "NODE", "ADDRESS", "STATE")),
        ]];
        for row in &self.plan.rows {
            let mark = wording::server_mark(row);
            let state = match (row.up, row.vote) {
                (Some(true), Some(false)) => "learner",
                (Some(true), _) => "up",
                (Some(false), _) => wording::role_word(row),
                (None, _) => "?",
            };
            let name = short_names::fit_name(model, row.name(), name_width, self.scene.ellipsis()).into_owned();
            let id = if shows_ids { format!("{:37}", row.id) } else { String::new() };
            let address = text_width::fit(&row.address, 21, self.scene.ellipsis()).into_owned();
            let term = wording::number(row.progress.term);
            let last = wording::number(row.progress.last_log);
            lines.push(vec![
                piece(format!("{} ", theme.glyph(mark)), theme.mark(mark)),
                piece(format!("{name:name_width$} "), theme.part(Part::Strong)),
                self.text(format!("{id}{address:22}{state:8} {term:>4}{last:>10}")),
            ]);
        }
        let seen = self.plan.seen.map(|at| format::clock(at, model.setup.utc_offset_s));
        let words = match (self.plan.furthest, seen) {
            (Some(row), Some(seen)) => {
                let name = row.name();
                let last = wording::number(row.progress.last_log);
                t!("newest log of the remaining servers: {name}, index {last} (as of {seen})", name, last, seen)
            }
            _ => t!("the log positions of some remaining servers are unknown").to_owned(),
        };
        lines.extend(self.wrap("  ", &words));
        if let Some(ahead) = self.plan.ahead {
            let name = ahead.name();
            let index = wording::number(ahead.progress.last_log);
            let text = t!(
                "{name}, which is down, had index {index}: without it, the entries up to there are lost",
                name,
                index
            );
            lines.extend(self.wrap(&format!("{} ", theme.glyph(Mark::Warning)), &text));
        }
        lines
    }

    fn steps(&self) -> Vec<Line> {
        let names = |mut rows: Vec<&ServerRow>| {
            rows.sort_by_key(|row| row.name().to_owned());
            rows.iter().map(|row| row.name()).collect::<Vec<_>>().join(", ")
        };
        let failed: Vec<&ServerRow> = self.plan.rows.iter().copied().filter(|row| row.up != Some(true)).collect();
        let remaining = names(self.plan.survivors().collect());
        let first = self.plan.furthest.map_or(String::new(), |row| t!(", {name} first", name = row.name()));
        let steps = [
            if failed.is_empty() {
                t!("Make sure that no other server of this cluster is running.").to_owned()
            } else {
                t!("Make sure that these servers stay down for good: {servers}.", servers = names(failed))
            },
            t!("Stop the agents of all remaining servers: {remaining}.", remaining),
            t!("Save this file as raft/peers.json in the data directory of each of them. It must be the same \
                 everywhere.")
            .to_owned(),
            t!("Start them again{first}. Each reads the file once, and they elect a leader.", first),
            t!("Rename the data directories of the failed servers before these join again. Data that only they had \
                 is lost.")
            .to_owned(),
        ];
        steps.iter().zip(1..).flat_map(|(step, number)| self.wrap(&format!("{number}  "), step)).collect()
    }
}
