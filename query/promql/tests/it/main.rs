//! Tests of the public interface: valid and invalid input, printing, and the test-script language.

mod invalid;
mod layout;
mod random_input;
mod scripts;
mod valid;
