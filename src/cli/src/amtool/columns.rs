//! Aligns tab-separated lines in columns, as Go's `tabwriter` does for amtool, with two spaces between columns.

const SPACE: usize = 2;

/// Aligns the cells of `text`. A column consists of the tab-terminated cells of consecutive lines and is as wide as its
/// widest cell. Text after the last tab of a line belongs to no column.
pub(super) fn align(text: &str) -> String {
    let lines: Vec<Vec<&str>> = text.split('\n').map(|line| line.split('\t').collect()).collect();
    let mut out = String::with_capacity(text.len() * 2);
    write(&lines, &mut Vec::new(), &mut out);
    // Every element of `lines` got a newline, but the last one is only the remainder after the final newline.
    out.pop();
    out
}

/// Writes lines whose leading columns have the given widths.
fn write(lines: &[Vec<&str>], widths: &mut Vec<usize>, out: &mut String) {
    let column = widths.len();
    let has_cell = |line: &Vec<&str>| line.len() > column + 1;
    for block in lines.chunk_by(|a, b| has_cell(a) == has_cell(b)) {
        if has_cell(&block[0]) {
            let widest = block.iter().map(|line| line[column].chars().count()).max().unwrap_or_default();
            widths.push(widest + SPACE);
            write(block, widths, out);
            widths.pop();
        } else {
            block.iter().for_each(|line| write_line(line, widths, out));
        }
    }
}

fn write_line(line: &[&str], widths: &[usize], out: &mut String) {
    for (i, cell) in line.iter().enumerate() {
        out.push_str(cell);
        if let Some(width) = widths.get(i) {
            out.extend(std::iter::repeat_n(' ', width - cell.chars().count()));
        }
    }
    out.push('\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_text() {
        let text = "ID\tComment\t\n1\twhy not\t\nlonger\té\t\n";
        assert_eq!(align(text), "ID      Comment  \n1       why not  \nlonger  é        \n");
    }

    #[test]
    fn a_line_without_a_column_ends_it() {
        assert_eq!(align("a\tb\n\nlonger\tc\t\n"), "a  b\n\nlonger  c  \n");
        assert_eq!(align("a\ttwo\nlines\ttab\t\n"), "a      two\nlines  tab  \n");
    }
}
