/** Demo steps for `audit impact`. They compare its results with the leaf indexes that the clients received. */

import { deepStrictEqual, equal, ok } from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { ImpactReport } from '../../../broker/incident/impact/report.ts';
import { onTerminal } from '../../fakes/commands/terminal.ts';
import { type At, operator } from '../../fakes/instance/instance-clients.ts';
import { lastmileJson } from '../../fakes/instance/instance-people.ts';
import { putFile } from '../../fakes/instance-config.ts';
import type { Traffic } from './traffic.ts';

const IMPACT = 'audit impact --as auditor --issuer github --claim run_id --known-good';
const impact = ({ directory }: At, ...more: string[]) => [
  ...IMPACT.split(' '),
  join(directory, 'runs.txt'),
  ...more,
];

export async function findThief(at: At, { runs, honest, stolen, dataKeys }: Traffic): Promise<string> {
  await putFile(at, 'runs.txt', runs.join('\n'));
  const file = join(at.directory, 'affected.jsonl');
  const report = await lastmileJson<ImpactReport>(at, impact(at, '--entries', file));
  const found = new Set(
    (await readFile(file, 'utf8'))
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line).leaf),
  );
  const [his, others] = [stolen, honest].map((leaves) => leaves.intersection(found).size);
  const seen = `${his} of ${stolen.size} of his uses, ${others} of ${honest.size} others; ${report.dataKeys.count} data keys handed out`;
  ok(his === stolen.size && others === 0, seen);
  equal(report.uses, stolen.size);
  equal(report.split?.knownGoodUses, honest.size);
  const lost = [...dataKeys].filter(([leaf], n) => n === 0 || stolen.has(leaf)).map(([, wrapped]) => wrapped);
  deepStrictEqual(report.dataKeys.listed.map(({ wrapped }) => wrapped).sort(), lost.sort());
  return seen;
}

export async function showReport(at: At): Promise<string> {
  return `\n$ lastmile ${IMPACT} runs.txt\n\n${await onTerminal(impact(at, '--instance', at.directory))}`;
}

/** Follows some of the report's recommendations, and runs the report again. */
export async function containThief(at: At): Promise<string> {
  await using admin = await operator(at);
  const [key, reason] = ['payments/jwt', 'a thief has signed'];
  await admin.admin('Freeze', { kind: 'issuer', subject: 'github', reason });
  await admin.admin('PrepareKeyVersion', { key, reason });
  await admin.admin('ActivateKeyVersion', { key, version: 2, reason });
  await admin.admin('CompromiseKeyVersion', { key, version: 1, reason });
  const { suspects, keys } = await lastmileJson<ImpactReport>(at, impact(at));
  ok(suspects[0]?.frozen, 'the freeze is not reported');
  equal(keys[0]?.successor?.version, 2);
  const seen = keys
    .filter(({ harm }) => harm === 'misused')
    .map((one) => `${one.key}@${one.version} ${one.standing}`)
    .join(', ');
  equal(seen, 'payments/jwt@1 withdrawn, payments/webhook@1 in-use');
  return `issuer frozen, ${seen}`;
}
