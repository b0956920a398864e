//! What a part of the benchmark returns.

/// One measured figure beside its floor and its aim.
#[derive(Clone, Debug)]
pub(crate) struct Figure {
    /// What was measured, in a few words.
    pub(crate) name: String,
    /// The unit of all three values.
    pub(crate) unit: &'static str,
    /// What was measured.
    pub(crate) value: f64,
    /// The baseline or peer, measured in the same run.
    pub(crate) floor: Option<f64>,
    /// What the design asks for. The page shows it only in a `target` row.
    pub(crate) aim: Option<f64>,
    /// Larger is better, as for throughput; everything else counts downwards.
    pub(crate) larger_is_better: bool,
}

impl Figure {
    /// A figure that should be small.
    pub(crate) fn new(name: impl Into<String>, unit: &'static str, value: f64) -> Self {
        Self {
            name: name.into(),
            unit,
            value,
            floor: None,
            aim: None,
            larger_is_better: false,
        }
    }

    pub(crate) fn floor(mut self, floor: f64) -> Self {
        self.floor = Some(floor);
        self
    }

    pub(crate) fn aim(mut self, aim: f64) -> Self {
        self.aim = Some(aim);
        self
    }

    pub(crate) fn larger_is_better(mut self) -> Self {
        self.larger_is_better = true;
        self
    }

    fn misses_aim(&self) -> bool {
        if self.larger_is_better {
            self.aim.is_some_and(|aim| self.value < aim)
        } else {
            self.aim.is_some_and(|aim| self.value > aim)
        }
    }
}

/// The figures of one part.
#[derive(Clone, Debug)]
pub(crate) struct Section {
    /// The heading of the figures on the terminal.
    pub(crate) title: &'static str,
    /// The name under which the page refers to the figures.
    pub(crate) file: &'static str,
    /// What was measured.
    pub(crate) figures: Vec<Figure>,
}

impl Section {
    /// Prints every figure, including those that the page does not show.
    pub(crate) fn print(&self) {
        println!("{}", self.title);
        for figure in &self.figures {
            let optional = |label, value: Option<f64>| {
                value.map_or_else(String::new, |value| format!(", {label} {value:.2}"))
            };
            let (floor, aim) = (optional("floor", figure.floor), optional("aim", figure.aim));
            let verdict = if figure.misses_aim() { ": MISSED" } else { "" };
            println!(
                "  {}: {:.2} {}{floor}{aim}{verdict}",
                figure.name, figure.value, figure.unit
            );
        }
    }
}
