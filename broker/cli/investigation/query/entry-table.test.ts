import { describe, expect, test } from 'vitest';
import type { Entry } from '../../../evidence/query/entry-outcome.ts';
import { entryTable } from './entry-table.ts';

const ALICE = 'spiffe://example.org/human/alice';
const rowsOf = (...entries: readonly (readonly [number, Entry])[]): readonly string[][] =>
  entryTable(
    entries.map(([leafIndex, entry]) => ({ leafIndex, entry: { time: 't', subject: ALICE, ...entry } })),
  )
    .trimEnd()
    .split('\n')
    .slice(1)
    .map((line) => line.split(/ {2,}/));

const change = {
  kind: 'method',
  operation: 'Admin.CreateKey',
  decision: 'allow',
  rule: 'operators',
  key: 'a/b',
};

describe('entryTable', () => {
  test('merges the start and completion entries of an admin change into one row, and marks failures', () => {
    expect(
      rowsOf(
        [9, { ...change, performed: 'unknown', detail: { stage: 'begun' } }],
        [8, { ...change, performed: 'no', reason: 'REQUEST_INVALID', detail: { begun: 6 } }],
        [7, { ...change, performed: 'yes', detail: { begun: 5 } }],
        [6, { ...change, performed: 'unknown', detail: { stage: 'begun' } }],
        [5, { ...change, performed: 'unknown', detail: { stage: 'begun' } }],
      ).map(([leaf, , outcome, , , , why]) => [leaf, outcome, why]),
    ).toEqual([
      ['9', 'begun', 'operators'],
      ['8', 'failed', 'REQUEST_INVALID'],
      ['7', 'allow', 'operators'],
    ]);
  });

  test('shows the number of denials for an audit entry that summarises repeated denials', () => {
    const refusals = { kind: 'refusals', decision: 'deny' };
    expect(
      rowsOf(
        [2, { ...refusals, operation: 'sign', key: 'a/b', reason: 'POLICY_DENIED', detail: { count: 250 } }],
        [1, { ...refusals, operation: '*', detail: { count: 1 } }],
        [
          0,
          {
            ...refusals,
            operation: 'gateway.handshake',
            detail: { count: 5, reasons: { expired: 4, untrusted: 1 } },
          },
        ],
      ).map((row) => row.at(-1)),
    ).toEqual(['POLICY_DENIED, 250 times more', 'once more', 'expired 4, untrusted 1']);
  });

  test('shows an approver under one name regardless of how the vote was submitted', () => {
    const vote = {
      kind: 'approval',
      operation: 'Approvals.Approve',
      decision: 'allow',
      detail: { approver: 'alice' },
    };
    expect(
      rowsOf(
        [2, vote],
        [1, { ...vote, subject: 'approver/alice' }],
        [0, { ...vote, subject: 'spiffe://a/b' }],
      ).map((row) => row[3]),
    ).toEqual(['approver/alice', 'approver/alice', 'approver/alice']);
  });

  test('shows a vote against as a rejection with its reason, unless the broker refused the vote', () => {
    const against = { kind: 'approval', operation: 'Approvals.Reject', decision: 'allow', rule: 'releases' };
    expect(
      rowsOf(
        [2, { ...against, detail: { why: 'wrong commit' } }],
        [1, { ...against, detail: { why: '' } }],
        [0, { ...against, decision: 'deny', reason: 'POLICY_DENIED', detail: { why: 'not an approver' } }],
      ).map((row) => [row[2], row.at(-1)]),
    ).toEqual([
      ['rejected', 'releases: "wrong commit"'],
      ['rejected', 'releases: no reason given'],
      ['deny', 'POLICY_DENIED'],
    ]);
  });

  test('calls an emergency use one, with or without a quorum, and even if it failed', () => {
    const use = { kind: 'key-use', operation: 'sign', decision: 'allow', rule: 'glass' };
    expect(
      rowsOf(
        [3, { ...use, inputs: { emergency: true, breakGlass: true } }],
        [2, { ...use, inputs: { approval: { id: 'a', emergency: true } } }],
        [1, { ...use, reason: 'BUSY', inputs: { breakGlass: true } }],
        [0, { ...use, decision: 'deny', reason: 'POLICY_DENIED', inputs: { emergency: true } }],
      ).map((row) => [row[2], row.at(-1)]),
    ).toEqual([
      ['emergency', 'glass'],
      ['emergency', 'glass'],
      ['failed', 'BUSY (emergency use)'],
      ['deny', 'POLICY_DENIED (emergency request)'],
    ]);
  });
});
