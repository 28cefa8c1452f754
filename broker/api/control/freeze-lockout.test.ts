import { expect, it } from 'vitest';
import { callerOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { administratorWarning } from './freeze-lockout.ts';

const FRANK = 'spiffe://example.org/human/frank';
const GRACE = 'spiffe://example.org/human/grace';
const FRANKS_NAME = { kind: 'workload', subject: FRANK };
const GRACES_KEY = { kind: 'credential', subject: `key of ${GRACE}` };

/** Returns the warning about the last of these freezes. */
function warningAfter(...rows: { kind: string; subject: string }[]) {
  const isFrozen = (kind, subject) => rows.some((row) => row.kind === kind && row.subject === subject);
  const freezes = { isFrozen, isWorkloadFrozen: (id) => isFrozen('workload', id), keysFrozenWith: () => [] };
  const lastEntry = (workload) => ({ entry: { subject: workload, credentialKey: `key of ${workload}` } });
  const log = { page: async ({ workload }) => ({ entries: [lastEntry(workload)] }) };
  const sources = { freezes, administrators: () => [FRANK, GRACE] };
  return administratorWarning(sources, rows.at(-1), callerOf().identity, (query) => query(log));
}

it.each([
  [FRANKS_NAME, GRACES_KEY],
  [GRACES_KEY, FRANKS_NAME],
])(
  "says how to get back in once one administrator's name and the other's key are frozen: %#",
  async (...rows) => {
    expect(await warningAfter(...rows)).toContain('--new-key');
  },
);

it.each([FRANKS_NAME, GRACES_KEY])('does not while the other can lift the freeze of a $kind', async (row) => {
  expect(await warningAfter(row)).not.toContain('--new-key');
});
