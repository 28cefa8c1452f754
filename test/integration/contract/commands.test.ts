import { beforeAll, expect, it } from 'vitest';
import { currentCommandResults } from '../../conformance/contract-commands.ts';
import { missingItems, PREVIOUS_RELEASE } from '../../conformance/contract-releases.ts';
import { unintended } from '../../conformance/contract-removals.ts';

let current: readonly string[];

beforeAll(async () => {
  current = await currentCommandResults();
});

it("CLI commands return the previous release's exit codes and --json fields, except exactly the intended removals", () => {
  const { commandResults } = PREVIOUS_RELEASE;
  const missing = missingItems(commandResults, current);
  expect(commandResults).toEqual(expect.arrayContaining(['run sign: exit=0', 'run sign: .log.leafIndex']));
  expect(commandResults.filter((item) => !missing.includes(item))).toEqual(unintended(commandResults));
});
