//! `integral`, the area under the samples of a window, in the metric's unit times seconds. NaN counts as zero.

use crate::functions::grid::Samples;
use crate::functions::kahan::KahanSum;

/// The default parameter, which selects [`Rule::Trapezoidal`].
pub(super) const DEFAULT_RULE: f64 = 2.0;

/// The integration rule, which determines the height between two samples. It is the function's second parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    LeftPoint,
    RightPoint,
    Trapezoidal,
}

impl Rule {
    /// Returns the rule with the given number, or `None` if there is none.
    pub(super) fn of(parameter: f64) -> Option<Self> {
        [Self::LeftPoint, Self::RightPoint, Self::Trapezoidal]
            .into_iter()
            .find(|rule| f64::from(*rule as u8) == parameter)
    }

    fn height(self, left: f64, right: f64) -> KahanSum {
        match self {
            Self::LeftPoint => KahanSum::new(left),
            Self::RightPoint => KahanSum::new(right),
            Self::Trapezoidal => mean(left, right),
        }
    }
}

pub(super) fn integral(samples: Samples<'_>, rule: Rule) -> f64 {
    let mut area = KahanSum::default();
    for (ts, values) in samples.ts.windows(2).zip(samples.values.windows(2)) {
        let [left, right] = [values[0], values[1]].map(|value| if value.is_nan() { 0.0 } else { value });
        let height = rule.height(left, right);
        if height.sum == 0.0 && height.lost == 0.0 {
            continue;
        }
        let secs = (ts[1] - ts[0]) as f64 / 1000.0;
        area.lost += height.lost * secs;
        area.add(height.sum * secs);
    }
    if area.sum.is_infinite() { area.sum } else { area.value() }
}

fn mean(a: f64, b: f64) -> KahanSum {
    let sum = |a, b| {
        let mut sum = KahanSum::new(a);
        sum.add(b);
        sum
    };
    let both = sum(a, b);
    // The sum of two large values may be infinite though their mean is not.
    if both.sum.is_infinite() && a.is_finite() && b.is_finite() {
        return sum(a / 2.0, b / 2.0);
    }
    KahanSum { sum: both.sum / 2.0, lost: both.lost / 2.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn areas_follow_the_rule_and_nan_is_zero() {
        let nan = f64::NAN;
        let inf = f64::INFINITY;
        for (values, left, right, trapezoidal) in [
            (&[1.0, 3.0, 4.0][..], 40.0, 70.0, 55.0),
            (&[5.0], 0.0, 0.0, 0.0),
            (&[nan, 1.0, nan], 10.0, 10.0, 10.0),
            (&[0.0, 1.0, 1e100, 1.0, -1e100, 1.0, 0.0], 30.0, 30.0, 30.0),
            (&[1.0, inf], 10.0, inf, inf),
        ] {
            let ts: Vec<i64> = (0..values.len() as i64).map(|k| k * 10_000).collect();
            let samples = Samples { ts: &ts, values };
            for (parameter, expected) in [(0.0, left), (1.0, right), (2.0, trapezoidal)] {
                let area = integral(samples, Rule::of(parameter).unwrap());
                assert_eq!(area, expected, "{values:?} by {parameter}");
            }
        }
        // Each value is finite, and so is their mean.
        let large = Samples { ts: &[0, 1_000], values: &[1e308, 1e308] };
        assert_eq!(integral(large, Rule::Trapezoidal), 1e308);
        assert!([-1.0, 0.5, 3.0, nan].into_iter().all(|parameter| Rule::of(parameter).is_none()));
    }
}
