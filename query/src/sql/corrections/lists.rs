//! Turns the items of an `IN` list that are not constant into comparisons.
//!
//! DataFusion combines two lists for one operand as if items that are written differently had different values. It
//! would find no rows for `a IN (b, 1) AND a IN (c, 2)`.

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::disjunction;

pub(super) fn correct(term: Expr) -> Result<Expr> {
    let Expr::InList(membership) = term else { return Ok(term) };
    let varies =
        |part: &Expr| Ok(matches!(part, Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_)));

    let mut comparisons = Vec::new();
    let mut constants = Vec::new();
    for item in membership.list {
        if item.exists(varies)? {
            comparisons.push((*membership.expr).clone().eq(item));
        } else {
            constants.push(item);
        }
    }

    let Some(mut is_member) = disjunction(comparisons) else {
        return Ok(membership.expr.in_list(constants, membership.negated));
    };
    if !constants.is_empty() {
        is_member = is_member.or(membership.expr.in_list(constants, false));
    }
    Ok(if membership.negated { !is_member } else { is_member })
}
