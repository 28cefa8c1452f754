// After any bit flip, deletion or insertion in an audit log's files, both verifiers must either fail and name the
// damaged part, or give an unchanged result.

import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { verifyLog } from '../../../broker/audit/tlog/verify/verify-log.ts';
import { parseWitnessPolicy } from '../../../broker/audit/tlog/witness/policy.ts';
import { AgedLog } from '../../fakes/audit/aged-log.ts';
import { FakeWitness, witnessPolicyText } from '../../fakes/audit/witness.ts';

const MUTATIONS_OF_A_FILE = Number(process.env['MUTATIONS'] ?? 12);

/**
 * For each file: the text that a failure must contain, and whether `audit verify` may ignore a change.
 * docs/reference/audit-formats.md#files-that-audit-verify-ignores explains why.
 */
const PARTS: readonly { file: RegExp; named: RegExp; mayPass?: true }[] = [
  { file: /^tile\/entries\//, named: /entry|entries|pruned/ },
  { file: /^tile\/\d\//, named: /tile\// },
  { file: /^checkpoint$/, named: /checkpoint/ },
  { file: /^treehead$/, named: /tree head/ },
  { file: /^pruned$/, named: /file pruned/ },
  { file: /^heads\/256$/, named: /snapshot of the heads/ },
  { file: /^witnessed$/, named: /witness/, mayPass: true },
  { file: /^(heads|segments)\//, named: /^$/, mayPass: true },
];

const aged = new AgedLog();
const log = await aged.begin();
await log.retention.run();
await aged.age(log);
await log.heads.commit();
await log.close();
const files = aged.storage.files();
const witnesses = ['one', 'two'].map((name) => new FakeWitness(`witness.example.org/${name}`));
const note = String(files.get('checkpoint'));
files.set('witnessed', Buffer.from(note + witnesses.map((witness) => witness.cosign(note)).join('')));
const witnessPolicy = parseWitnessPolicy(witnessPolicyText(witnesses, 1));

const [origin, size] = String(files.get('treehead')).split('\n');
/** The verifier cannot distinguish a tree head with an increased size from a copy that lacks the newest entries. */
function claimsMoreEntries(treeHead: Buffer): boolean {
  const [, claimed] = /^[^\n]+\n(\d+)\n[^\n]{44}\n$/.exec(String(treeHead)) ?? [];
  return Number(claimed) > Number(size);
}

async function mutationsOf([path, bytes]: [string, Buffer]) {
  const change = fc.tuple(
    fc.constantFrom('flip', 'cut out', 'cut off', 'insert'),
    fc.nat(bytes.length - 1),
    fc.nat(255),
  );
  const changes = await fc.sample(change, MUTATIONS_OF_A_FILE);
  if (path === 'treehead') changes.push(['insert', origin!.length + 1, '1'.charCodeAt(0)]);
  return changes.map(([how, at, value]) => {
    const rest = {
      flip: [Buffer.of(bytes[at]! ^ (1 << (value % 8))), bytes.subarray(at + 1)],
      'cut out': [bytes.subarray(at + 1)],
      'cut off': [],
      insert: [Buffer.of(value), bytes.subarray(at)],
    }[how];
    const changed = Buffer.concat([bytes.subarray(0, at), ...rest]);
    return {
      path,
      changed,
      what: `${path}: ${how} at ${at} (${value})`,
      ...PARTS.find(({ file }) => file.test(path))!,
      ...(path === 'treehead' &&
        claimsMoreEntries(changed) && { named: new RegExp(`^entries ${size} to \\d+ are missing`) }),
    };
  });
}
const mutations = (await Promise.all([...files].map(mutationsOf))).flat();

it('every file in the audit log directory belongs to a file type that these corruption tests cover', () => {
  expect([...files.keys()].filter((path) => !PARTS.some(({ file }) => file.test(path)))).toEqual([]);
});

it('after a log file is corrupted, `audit verify` either names the damaged part or gives the same result as before', {
  timeout: MUTATIONS_OF_A_FILE * 5000,
}, async () => {
  const verify = (found: typeof files) =>
    verifyLog({
      read: async (path) => found.get(path),
      verifierKeys: [aged.firstSigner.verifierKey],
      witnessPolicy,
    });
  const before = await verify(files);
  expect([before.verdict, before.cosigners.length]).toEqual(['sound', 2]);
  for (const { path, changed, what, named, mayPass } of mutations) {
    const after = await verify(new Map(files).set(path, changed));
    if (after.isSound) {
      expect(mayPass, what).toBe(true);
      expect(before, what).toEqual({ ...after, cosigners: expect.arrayContaining([...after.cosigners]) });
    } else {
      const faults = after.findings.filter(({ severity }) => severity !== 'notice');
      expect.soft(faults.map(({ message }) => message).join('\n'), what).toMatch(named);
    }
  }
});

it('after a log file is corrupted, prove.py either names the damaged part or gives the same result as before', {
  timeout: MUTATIONS_OF_A_FILE * 5000,
}, () => {
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'lastmile-mutated-'));
  for (const [path, bytes] of [
    ...files,
    ['vkey', aged.firstSigner.verifierKey],
    ['signature', 'new #256'],
    ['old', 'old #7'],
  ] as const) {
    mkdirSync(dirname(join(scratch.path, path)), { recursive: true });
    writeFileSync(join(scratch.path, path), bytes);
  }
  const prove = (signature: string, cases: typeof mutations): { code: number; said: string }[] => {
    const all = [{ path: 'checkpoint', changed: Buffer.from(note) }, ...cases];
    const input = JSON.stringify(all.map(({ path, changed }) => [path, changed.toString('base64')]));
    const args = [
      '-B',
      join(import.meta.dirname, 'prove-many.py'),
      '--log',
      '.',
      '--verifier-key',
      'vkey',
      '--signature',
      signature,
    ];
    return JSON.parse(
      execFileSync('python3', args, { cwd: scratch.path, input, encoding: 'utf8', maxBuffer: 1 << 28 }),
    );
  };
  expect(prove('old', [])).toEqual([{ code: 5, said: expect.stringContaining('those before are pruned') }]);
  const [before, ...outcomes] = prove('signature', mutations);
  expect(before).toEqual({ code: 0, said: expect.stringContaining('entry      256 of') });
  for (const [i, { what, named }] of mutations.entries()) {
    const { code, said } = outcomes[i]!;
    expect([0, 4, 5], what).toContain(code);
    if (code === 0) expect(said, what).toBe(before!.said);
    else expect.soft(said, what).toMatch(named);
  }
});
