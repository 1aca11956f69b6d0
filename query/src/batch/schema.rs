//! The Arrow schema of the batches that one operator passes to the next.

use std::cell::RefCell;
use std::sync::{Arc, LazyLock};

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};

/// Returns the schema of batches whose rows have `steps` evaluation steps.
///
/// # Panics
/// Panics if `steps` exceeds the capacity of a fixed-size list (2^31). A query with that many steps is rejected when
/// its plan is bound to the evaluation times.
pub fn batch_schema(steps: usize) -> SchemaRef {
    thread_local! {
        /// The operators of a query all need the same schema, and building it takes a dozen allocations.
        static LAST: RefCell<SchemaRef> = RefCell::new(build(1));
    }
    LAST.with_borrow_mut(|last| {
        if steps_of(last) != Some(steps) {
            *last = build(steps);
        }
        Arc::clone(last)
    })
}

fn build(steps: usize) -> SchemaRef {
    let list = i32::try_from(steps).expect("a grid is checked against STEPS_MAX when the plan is bound");
    let words = i32::try_from(steps.div_ceil(64) * 8).expect("smaller than the list");
    Arc::new(Schema::new(vec![
        Field::new("labels", DataType::Binary, false),
        Field::new("drop_name", DataType::Boolean, false),
        Field::new("present", DataType::FixedSizeBinary(words), false),
        Field::new("values", DataType::FixedSizeList(item_field(), list), false),
        Field::new("hist", DataType::Binary, true),
    ]))
}

/// Returns the number of evaluation steps in the rows of this schema, or `None` if it is not a schema of series rows.
pub fn steps_of(schema: &Schema) -> Option<usize> {
    match schema.fields().get(3)?.data_type() {
        DataType::FixedSizeList(_, steps) => usize::try_from(*steps).ok(),
        _ => None,
    }
}

pub(super) fn item_field() -> Arc<Field> {
    static ITEM: LazyLock<Arc<Field>> = LazyLock::new(|| Arc::new(Field::new("item", DataType::Float64, false)));
    Arc::clone(&ITEM)
}
