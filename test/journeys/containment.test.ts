// @module-tag starts-first

/**
 * The compromise runbook contains every kind of stolen credential in a cluster of two production brokers.
 * The journey skips the runbook's waits, so it misses a stolen token that no broker has seen.
 */

import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Deployment, deploy } from './containment/deployment.ts';
import { Holder } from './containment/holder.ts';
import { ROWS } from './containment/rows.ts';
import { Runbook } from './containment/runbook.ts';
import { spiffeId } from './harness/site.ts';

const ALLOWED = /^allowed$/;
/** An outage, an expiry or a malformed request does not count as containment. */
const REFUSED = /^(CREDENTIAL_FROZEN|SVID_UNTRUSTED|EVIDENCE_REPLAYED|EVIDENCE_WRONG_HOLDER|signed-out)\b/;

const opened = new AsyncDisposableStack();
const stolen = new Map<string, Holder[]>();
let deployment: Deployment;

async function expectAll(holder: Holder, wanted: RegExp, label: string) {
  const unexpected = (await holder.outcomes()).filter(([, outcome]) => !wanted.test(outcome));
  expect
    .soft(
      unexpected.map((one) => one.join(': ')),
      label,
    )
    .toEqual([]);
}

async function expectContained({ name, resume }: (typeof ROWS)[number]) {
  for (const holder of stolen.get(name) ?? expect.unreachable('the runbook did not finish'))
    await expectAll(holder, REFUSED, 'the thief after the incident');
  const owner = new Holder(deployment);
  await resume(owner, deployment);
  await expectAll(owner, ALLOWED, 'the owner');
}

beforeAll(async () => {
  deployment = await deploy(opened);
});
afterAll(() => opened.disposeAsync());

it.each(ROWS)('$name: the runbook locks out the thief, and the owner works again', async (row) => {
  const thief = new Holder(deployment);
  const reserve = new Holder(deployment);
  await row.steal(thief, reserve, deployment);
  await expectAll(thief, ALLOWED, 'the thief before the freeze');
  await row.contain(
    new Runbook(deployment.run, () => expectAll(thief, REFUSED, 'the thief during the freeze')),
  );
  stolen.set(row.name, [thief, reserve]);
  await expectContained(row);
});

describe('after a restart of both brokers', () => {
  beforeAll(() => deployment.restart());

  it.each(ROWS)('$name: the thief stays locked out, and the owner works', expectContained);

  it.each([`workload ${spiffeId('operator')}`, 'trust-domain prod.example'])(
    'the administrator lifts a freeze of their own %s, but not with the frozen key',
    async (subject) => {
      const { run } = deployment;
      await run(`freeze ${subject} --reason INC-13`);
      const unfreeze = `unfreeze ${subject} --reason INC-13`;
      await expect(run(`${unfreeze} --certificate stolen.pem --private-key stolen.key`)).rejects.toThrow(
        'CREDENTIAL_FROZEN',
      );
      expect(await run(unfreeze)).toContain('no longer frozen');
    },
  );
});
