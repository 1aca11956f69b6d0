//! Generates aggregations and binary operators.

use super::Generator;

/// The number of leading operators that are used with Prometheus 2.42. There, `atan2` keeps the metric name, and `%`
/// amplifies differences in the last digit.
const ARITHMETIC_OLD: usize = 5;
const ARITHMETIC: [&str; 7] = ["+", "-", "*", "/", "^", "%", "atan2"];
const COMPARISONS: [&str; 6] = ["==", "!=", ">", "<", ">=", "<="];
/// The number of leading aggregations that are used with Prometheus 2.42. They treat NaN the same there, and do not
/// pick among series.
const AGGREGATIONS_OLD: usize = 6;
const AGGREGATIONS: [&str; 8] = ["sum", "avg", "count", "min", "max", "group", "stddev", "stdvar"];
const LABELS: [&str; 6] = ["job", "instance", "zone", "path", "absent_label", "__name__"];

impl Generator<'_> {
    pub(super) fn aggregation(&mut self, depth: usize) -> String {
        let grouping = self.grouping();
        let vector = self.vector(depth);
        match self.rng.u8(..20) {
            0 | 1 if self.is_today() => {
                let op = self.pick(&["topk", "bottomk"]);
                format!("{op}{grouping}({}, {vector})", self.pick(&["1", "2", "3", "0", "2.9", "-1"]))
            }
            2 => {
                // Prometheus 2.42 evaluates a varying parameter only at the first step.
                let phi = if self.is_today() { self.scalar(depth) } else { self.number() };
                format!("quantile{grouping}({phi}, {vector})")
            }
            3 => {
                // `count_values` turns values into labels, which are compared without tolerance, so its operand must
                // not be a sum.
                let of = if self.is_today() && self.rng.bool() { self.range_call(0) } else { self.instant_selector() };
                format!("count_values{grouping}(\"value\", {of})")
            }
            4 if self.is_today() => format!("limitk{grouping}({}, {vector})", self.pick(&["1", "2", "5"])),
            5 if self.is_today() => {
                format!("limit_ratio{grouping}({}, {vector})", self.pick(&["0.5", "-0.5", "0.1", "1.5", "-2"]))
            }
            6 if self.is_today() => format!("topk{grouping}({}, {vector})", self.scalar(depth)),
            _ => {
                let known = if self.is_today() { AGGREGATIONS.len() } else { AGGREGATIONS_OLD };
                format!("{}{grouping}({vector})", self.pick(&AGGREGATIONS[..known]))
            }
        }
    }

    pub(super) fn grouping(&mut self) -> String {
        match self.rng.u8(..5) {
            0 => String::new(),
            1 | 2 => format!(" by ({}) ", self.label_list()),
            3 => " by (job) ".into(),
            _ => format!(" without ({}) ", self.label_list()),
        }
    }

    fn label_list(&mut self) -> String {
        let count = self.rng.usize(0..3);
        let known = if self.is_today() { LABELS.len() } else { LABELS.len() - 1 };
        let mut labels: Vec<&str> = (0..count).map(|_| LABELS[self.rng.usize(..known)]).collect();
        labels.dedup();
        labels.join(", ")
    }

    pub(super) fn binary(&mut self, depth: usize) -> String {
        let is_comparison = self.rng.bool();
        let op = if is_comparison { self.comparison() } else { self.arithmetic() };
        let bool = if is_comparison && self.rng.u8(..3) == 0 { " bool" } else { "" };
        let left = self.operand(depth);
        let right = self.operand(depth);
        match self.rng.u8(..10) {
            0 | 1 => format!("{left} {op}{bool} {}", self.scalar(depth)),
            2 => format!("{} {op}{bool} {right}", self.scalar(depth)),
            3..6 => format!("{left} {} {}{right}", self.pick(&["and", "or", "unless"]), self.matching()),
            _ => {
                let matching = self.matching_with_grouping();
                // Identical operands are certain to have matching series.
                let right = if self.rng.u8(..3) == 0 { left.clone() } else { right };
                format!("{left} {op}{bool} {matching}{right}")
            }
        }
    }

    /// Generates a join whose "many" side is read on workers, and which often has duplicates on either side.
    pub(crate) fn join_for_workers(&mut self) -> String {
        let op = if self.rng.bool() { self.comparison() } else { self.arithmetic() };
        // Copied labels replace those of the "many" side, which lets its results collide.
        let (on, copied) = match self.rng.u8(..4) {
            0 => ("job", ""),
            1 => ("job, instance", "zone"),
            _ => ("job", "instance, zone, path, pod"),
        };
        let many = match self.rng.u8(..3) {
            0 => format!("rate({}[5m])", self.metric()),
            _ => self.metric(),
        };
        let one = match self.rng.u8(..4) {
            0 => self.metric(),
            1 => self.operand(1),
            _ => format!("max by ({on}) ({})", self.metric()),
        };

        let join = match self.rng.u8(..3) {
            0 => format!("{many} {op} on ({on}) {one}"),
            1 => format!("{many} {op} on ({on}) group_left ({copied}) {one}"),
            _ => format!("{one} {op} on ({on}) group_right ({copied}) {many}"),
        };
        match self.rng.u8(..4) {
            0 => join,
            1 => format!("topk(2, {join})"),
            _ => format!("{}{}({join})", self.pick(&AGGREGATIONS[..AGGREGATIONS_OLD]), self.grouping()),
        }
    }

    pub(super) fn comparison(&mut self) -> &'static str {
        self.pick(&COMPARISONS)
    }

    pub(super) fn arithmetic(&mut self) -> &'static str {
        let known = if self.is_today() { ARITHMETIC.len() } else { ARITHMETIC_OLD };
        ARITHMETIC[self.rng.usize(..known)]
    }

    pub(super) fn matching(&mut self) -> String {
        match self.rng.u8(..4) {
            0 => format!("on ({}) ", self.label_list()),
            1 => format!("ignoring ({}) ", self.label_list()),
            _ => String::new(),
        }
    }

    pub(super) fn matching_with_grouping(&mut self) -> String {
        let mut matching = match self.rng.u8(..6) {
            0 => "on (job) ".into(),
            1 => "on (job, instance) ".into(),
            2 => "ignoring (zone, path) ".into(),
            _ => self.matching(),
        };
        if self.rng.u8(..3) == 0 {
            let matches = if matching.is_empty() { "ignoring () " } else { "" };
            let copied = self.pick(&["", "zone", "path"]);
            let copied = if matching.contains("on (") && matching.contains(copied) { "" } else { copied };
            matching = format!("{matches}{matching}{} ({copied}) ", self.pick(&["group_left", "group_right"]));
        }
        if self.is_today() && self.rng.u8(..6) == 0 {
            matching +=
                self.pick(&["fill (0) ", "fill_left (1) ", "fill_right (-1) ", "fill_left (2) fill_right (3) "]);
        }
        matching
    }
}
