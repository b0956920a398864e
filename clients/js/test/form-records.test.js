/** Whether a form that has just opened shows an earlier version of its record. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { describeChange, fitsEarlierVersion } from "../dist/pages/texts/records.js";
import { Versions } from "../dist/pages/texts/versions.js";

const ANN = { id: 1, name: "Ann" };
const BO = { id: 2, name: "Bo" };
const TEAM = { id: 1, name: "Otters", isActive: true, isPaid: true, members: [ANN, BO], wins: 1 };

function formOf({ name, isActive, isPaid, members }) {
  const items = members.map((member) => member.name);
  return { texts: [name], all: [name, `${isActive}`, `${isPaid}`], items };
}

/** Each update is a refresh of another response. */
function isOutdated(shown, ...updates) {
  const versions = new Versions();
  for (const update of updates) versions.replace({ isFollowed: () => true, ...update }, true);
  return fitsEarlierVersion(formOf(shown), versions.histories());
}

const CHANGES = {
  "a new name": { name: "Badgers" },
  "one of two cleared checkboxes": { isActive: false },
  "an added member": { members: [ANN, BO, { id: 3, name: "Cy" }] },
  "a removed member": { members: [ANN] },
};
for (const [name, change] of Object.entries(CHANGES)) {
  test(`${name} is found beside an equal record and an unused response`, () => {
    const changed = { ...TEAM, ...change };
    const unused = { after: [TEAM], isFollowed: () => false };
    for (const others of [[], [{ ...TEAM, id: 2 }]]) {
      const update = { before: [TEAM, ...others], after: [changed, ...others] };
      assert.equal(isOutdated(TEAM, unused, update), true);
      assert.equal(isOutdated(changed, unused, update), false);
    }
  });
}

test("a form is current if its record has only moved, or changed in what it does not show", () => {
  assert.equal(isOutdated(TEAM, { before: [TEAM], after: [] }, { after: [TEAM] }), false);
  assert.equal(isOutdated(TEAM, { before: [TEAM, { ...TEAM }], after: [TEAM] }), false);
  assert.equal(isOutdated(TEAM, { before: [TEAM], after: [{ ...TEAM, wins: 2 }] }), false);
});

test("a development build names the member that has changed", () => {
  const finding = describeChange(formOf(TEAM), [TEAM], [{ ...TEAM, wins: 2 }]);
  assert.equal(finding, "may have an old value in [wins]");
});
