import assert from "node:assert/strict";
import { test } from "node:test";
import { errorLine } from "../src/sql/position";

test("an error's position marks a word of the statement", () => {
  assert.deepEqual(errorLine("SELECT\n'😀', nope FROM up", "2:6: column 'nope' not found"), ["'😀', ", "nope", " FROM up"]);
  assert.deepEqual(errorLine("SELECT", "1:7: expected an expression"), ["SELECT", " ", ""]);
  assert.equal(errorLine("SELECT", "the query timed out"), undefined);
});
