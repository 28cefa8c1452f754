/** Checks that the audit commands report the requests that make.ts sent to a release. */

import { hash } from 'node:crypto';
import { expect } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { BILLING, PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import type { ReleaseRecord, StoredInstance } from './stored-instance.ts';

const ORIGIN_FREEZES = [
  { kind: 'claim', reason: 'stolen' },
  { kind: 'credential', reason: 'leaked' },
];

/** Runs `lastmile LINE --json` in the fixture's directory, expects exit code 0, and returns the parsed output. */
export async function lastmileIn({ parent, directory }: StoredInstance, line: string) {
  const { code, out, err } = await typeIn(parent, [...line.split(' '), '--json'], '', {
    LASTMILE_INSTANCE: directory,
  });
  expect(code, `lastmile ${line}\n${err}${out}`).toBe(0);
  return JSON.parse(out);
}

/** Checks that the broker has exactly the freezes that make.ts set. */
export async function expectFreezes(stored: StoredInstance): Promise<void> {
  const expected = [
    { kind: 'workload', subject: BILLING, reason: 'a laptop' },
    ...(stored.made.leaked ? ORIGIN_FREEZES : []),
    ...(stored.made.cutOffAt ? [{ kind: 'cut-off', reason: 'redeployed' }] : []),
  ];
  const freezes = await lastmileIn(stored, 'freezes --as operator');
  expect(freezes).toHaveLength(expected.length);
  for (const freeze of expected) expect(freezes).toContainEqual(expect.objectContaining(freeze));
}

/** Runs `audit show`, `audit bundle` and `audit impact` against the broker that serves `stored`. */
export async function expectAuditTrail(stored: StoredInstance, impactSource = '--as auditor'): Promise<void> {
  const { approvedLeaf, usedApproval, verifierKey, from, to } = stored.made;
  const trusted = `--verifier-key ${verifierKey} --as operator`;
  const shown = await lastmileIn(stored, `audit show ${approvedLeaf} ${trusted}`);
  expect(shown).toMatchObject({
    entry: {
      subject: PAYMENTS,
      key: 'treasury/settlement',
      decision: 'allow',
      input: { sha256: hash('sha256', 'pay 100', 'base64url') },
      inputs: { approval: { id: usedApproval } },
    },
    approval: { votes: [{ approver: 'alice', method: 'jws' }], problems: [] },
  });

  const bundle = `audit bundle --workload ${PAYMENTS} --from ${from} --to ${to} --out new.bundle ${trusted}`;
  expect(await lastmileIn(stored, bundle)).toMatchObject(bundleReport(stored.made));

  await expectImpact(stored, impactSource);
}

/** @param source the options that select a broker or a copy of the audit log */
export async function expectImpact(stored: StoredInstance, source: string): Promise<void> {
  const { approvedLeaf, from, to } = stored.made;
  const report = await lastmileIn(
    stored,
    `audit impact --workload ${PAYMENTS} --since ${from} --until ${to} ${source}`,
  );
  // With `--also` the report has one part per audit log.
  const impact = report.logs?.[0] ?? report;
  expect(impact).toMatchObject({
    gaps: [],
    uses: 7,
    signed: { count: 5 },
    encrypted: { count: 1 },
    maced: { count: 1 },
  });
  expect(impact.signed.listed).toContainEqual(
    expect.objectContaining({ leaf: approvedLeaf, rule: 'treasury', input: hash('sha256', 'pay 100') }),
  );
}

/** The expected report on a bundle of the payments workload for the recorded period. */
export function bundleReport({ from, to, since070 }: ReleaseRecord): object {
  // A minute after the first refusal, the broker adds an entry that sums up its repeats.
  // In the recordings from release 0.7.0 on, a read of the log makes it do so earlier.
  const summaries = since070 !== undefined || Date.parse(to) - Date.parse(from) > 60_000 ? 1 : 0;
  return {
    verdict: 'sound',
    subject: PAYMENTS,
    from,
    to,
    isKeyFromBroker: false,
    logs: [{ inPeriod: 10 + summaries, approved: 1 }],
    lacks: [],
    activity: expect.arrayContaining([
      { operation: 'sign', key: 'mint/few#1', outcome: 'allow', rule: 'three-in-a-life', count: 2 },
      { operation: 'sign', key: 'treasury/settlement#1', outcome: 'allow', rule: 'treasury', count: 1 },
      { operation: 'sign', key: 'treasury/settlement', outcome: 'deny', rule: 'treasury', count: 1 },
    ]),
  };
}
