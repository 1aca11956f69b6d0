//! Lists of items that share one allocation.

/// Items in numbered groups.
#[derive(Debug)]
pub struct Grouped<T> {
    items: Vec<T>,
    /// The start of each group in `items`, and then the end of the last.
    starts: Vec<usize>,
}

impl<T: Copy> Grouped<T> {
    /// Takes each item with the number of its group, which is below `groups`. Items keep their order within a group.
    pub fn new(members: &[(usize, T)], groups: usize) -> Self {
        let mut starts = vec![0; groups + 1];
        members.iter().for_each(|(group, _)| starts[*group] += 1);
        (0..groups).for_each(|group| starts[group + 1] += starts[group]);
        let mut items: Vec<T> = members.iter().map(|(_, item)| *item).collect();
        for (group, item) in members.iter().rev() {
            starts[*group] -= 1;
            items[starts[*group]] = *item;
        }
        Self { items, starts }
    }

    /// Makes a group of each item.
    pub fn singletons(items: Vec<T>) -> Self {
        Self { starts: (0..=items.len()).collect(), items }
    }

    pub fn group_count(&self) -> usize {
        self.starts.len() - 1
    }

    pub fn of(&self, group: usize) -> &[T] {
        &self.items[self.starts[group]..self.starts[group + 1]]
    }

    pub fn groups(&self) -> impl Iterator<Item = &[T]> {
        (0..self.group_count()).map(|group| self.of(group))
    }

    /// Returns the items of all groups.
    pub fn items(&self) -> &[T] {
        &self.items
    }

    /// Returns the groups that are kept, numbered from zero.
    #[must_use]
    pub fn filtered(&self, keep: impl Fn(&[T]) -> bool) -> Self {
        let mut kept = Self::singletons(Vec::new());
        for group in self.groups().filter(|group| keep(group)) {
            kept.items.extend_from_slice(group);
            kept.starts.push(kept.items.len());
        }
        kept
    }

    pub fn bytes(&self) -> usize {
        self.items.capacity() * size_of::<T>() + self.starts.capacity() * size_of::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(grouped: &Grouped<char>) -> Vec<String> {
        grouped.groups().map(String::from_iter).collect()
    }

    #[test]
    fn items_keep_their_order_within_a_group() {
        let grouped = Grouped::new(&[(2, 'a'), (0, 'b'), (2, 'c')], 4);
        assert_eq!(words(&grouped), ["b", "", "ac", ""]);
        assert_eq!(words(&grouped.filtered(|group| !group.is_empty())), ["b", "ac"]);
        assert_eq!(words(&Grouped::singletons(vec!['a', 'b'])), ["a", "b"]);
    }
}
