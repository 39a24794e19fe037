const assert = require("node:assert");
const test = require("node:test");
const { greet } = require("./greet");

test("a greeting names who gives it", () => assert.equal(greet("Hi", "me"), "Hi from me\n"));
