//! The order of every dialog that asks: the verdict, the fields, the other effects, the evidence, and folded details.

use shared_cluster::mark::Mark;
use shared_cluster::wording::consequences::{Lead, Sentence, marked};
use shared_i18n::t;

use crate::messages;
use crate::model::actions::dialog_view::{Body, DialogView, Line};
use crate::model::actions::forecast;
use crate::model::dialog::Form;
use crate::widget::theme::Part;

/// The most services or locks that the details name. Further ones are only counted.
const DETAILS_MAX: usize = 200;

impl DialogView<'_> {
    /// The lines of a form, and its details.
    pub(crate) fn lines(&self, form: &Form) -> (Vec<Line>, Vec<Line>) {
        let model = self.model();
        let action = form.action.get();
        let Body { mut effects, mut fields, evidence, details } = action.body(self);
        if let [agent] = action.own_agents()[..] {
            fields.extend(agent.lines(self));
        }
        if form.is_worse {
            let text = t!("The impact got worse while this dialog was open: confirm it again.");
            effects.insert(0, marked(Mark::Failed, text));
        }
        // A plan of keys is shown by its action, together with the input that it depends on.
        let change = action.change(model).filter(|it| !matches!(it, messages::forecast::Change::Keys(_)));
        let forecast = |named_max| -> Vec<Sentence> {
            let lines = change.iter().flat_map(|change| forecast::lines(model, change, named_max));
            lines.map(|(mark, text)| marked(mark, text)).collect()
        };
        effects.extend(forecast(1));
        effects.sort_by_key(gravity);
        let mut named = forecast(DETAILS_MAX);
        named.retain(|sentence| !effects.contains(sentence));
        let (verdict, others) = effects.split_at(effects.len().min(1));
        let command = self.command_of(form);
        let lines = sections([self.verdict(form, verdict), fields, self.sentences(others), evidence, command]);
        (lines, sections([self.sentences(&named), details]))
    }

    fn command_of(&self, form: &Form) -> Vec<Line> {
        let action = form.action.get();
        match action.command(self.model()) {
            None => Vec::new(),
            Some(command) if !action.has_several_targets() => self.command(&command),
            Some(_) if form.is_copied_by_letter() => self.labelled(t!("command"), t!("Y copies one for all rows")),
            Some(_) => self.labelled(t!("command"), t!("outside a text field, Y copies one for all rows")),
        }
    }

    fn verdict(&self, form: &Form, sentence: &[Sentence]) -> Vec<Line> {
        let part = if form.confirmation.loses_quorum() { Part::Alarm } else { Part::Strong };
        let mut lines = self.sentences(sentence);
        lines.iter_mut().filter_map(|line| line.last_mut()).for_each(|text| text.1 = self.theme().part(part));
        lines
    }
}

fn gravity(sentence: &Sentence) -> u8 {
    match sentence.lead {
        Lead::Mark(Mark::Failed) => 0,
        Lead::Mark(Mark::Warning) => 1,
        Lead::Mark(Mark::Unknown) => 2,
        _ => 3,
    }
}

/// Joins the sections that have lines, with one blank line between two.
pub(super) fn sections<const N: usize>(mut sections: [Vec<Line>; N]) -> Vec<Line> {
    for section in &mut sections {
        section.pop_if(|line| line.is_empty());
    }
    sections.into_iter().filter(|section| !section.is_empty()).collect::<Vec<_>>().join(&Line::new())
}
