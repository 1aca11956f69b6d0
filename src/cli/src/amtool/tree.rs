//! Draws trees of lines as amtool does.

/// A line of text and its children.
#[derive(Debug, Default)]
pub(super) struct Branch {
    pub text: String,
    pub below: Vec<Branch>,
}

impl Branch {
    /// Draws the tree below a `.` root. Every line ends with a newline.
    pub(super) fn draw(&self) -> String {
        let mut out = ".\n".to_owned();
        draw(std::slice::from_ref(self), "", &mut out);
        out
    }
}

fn draw(branches: &[Branch], before: &str, out: &mut String) {
    for (i, branch) in branches.iter().enumerate() {
        let (corner, line) = if i + 1 == branches.len() { ("└── ", "    ") } else { ("├── ", "│   ") };
        out.extend([before, corner, &branch.text, "\n"]);
        draw(&branch.below, &format!("{before}{line}"), out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_is_drawn_with_connecting_lines() {
        let leaf = |text: &str| Branch { text: text.to_owned(), below: Vec::new() };
        let inner = Branch { text: "b".to_owned(), below: vec![leaf("c"), leaf("d")] };
        let tree = Branch { text: "a".to_owned(), below: vec![inner, leaf("e")] };
        assert_eq!(tree.draw(), ".\n└── a\n    ├── b\n    │   ├── c\n    │   └── d\n    └── e\n");
    }
}
