//! Turns `IN` into comparisons if its list is not constant.
//!
//! DataFusion combines two lists for one operand as if items that are written differently had different values. It
//! would find no rows for `a IN (b, 1) AND a IN (c, 2)`.

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::utils::disjunction;
use datafusion::logical_expr::{Expr, lit};

pub(super) fn correct(term: Expr) -> Result<Expr> {
    let Expr::InList(membership) = term else { return Ok(term) };
    let varies =
        |part: &Expr| Ok(matches!(part, Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_)));
    let mut is_constant = true;
    for item in &membership.list {
        is_constant &= !item.exists(varies)?;
    }
    if is_constant {
        return Ok(Expr::InList(membership));
    }
    let comparisons = membership.list.into_iter().map(|item| (*membership.expr).clone().eq(item));
    let is_member = disjunction(comparisons).unwrap_or(lit(false));
    Ok(if membership.negated { !is_member } else { is_member })
}
