import { afterEach, beforeEach, expect, it } from 'vitest';
import { AuditLogFixture, draftOf, ORIGIN } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { makeLogSigner } from '../../../test/fakes/audit/log-signer.ts';
import { type CheckpointSigner, signNote } from '../publish/signers.ts';
import type { Sequencer } from '../sequencer.ts';
import { readIfPresent } from '../write/storage.ts';
import { parseTreeHead, verifyCheckpoint } from './checkpoint.ts';
import { formatKeyList, KEY_LIST_OPERATION, keyListIn, TrustedKeys } from './key-list.ts';
import { parseNote, parseVerifierKey } from './note.ts';
import { parseTlogProof, verifyTlogProof } from './tlog-proof.ts';
import { verifyLog } from './verify/verify-log.ts';

const [a, b, c, thief] = [
  makeLogSigner(ORIGIN),
  makeLogSigner(ORIGIN),
  makeLogSigner(ORIGIN),
  makeLogSigner(ORIGIN),
];
const vkeys = (...signers: CheckpointSigner[]) => signers.map(({ verifierKey }) => verifierKey);
const pinned = vkeys(a).map(parseVerifierKey);
let fixture: AuditLogFixture;
let log: Sequencer;
let early: string;

async function signedBy(signer: CheckpointSigner): Promise<string> {
  log.setSigner(signer);
  await log.append(draftOf('api'));
  await log.publish();
  return (await log.reader.getCheckpoint())!.note;
}

async function list(
  by: CheckpointSigner,
  [key = '', next]: string[],
  retired: string[] = [],
  more = {},
): Promise<void> {
  const tree = parseTreeHead(parseNote(await signedBy(by)).text);
  const note = await signNote(formatKeyList({ ...tree, key, next, retired, ...more }), [by]);
  await log.append(draftOf('api', { kind: 'log', operation: KEY_LIST_OPERATION, detail: { list: note } }));
  await log.reader.loadKeyLists();
}

const verify = (from: CheckpointSigner, ...kept: string[]) =>
  verifyLog({
    read: (path) => readIfPresent(fixture.storage, path),
    verifierKeys: vkeys(from),
    keptCheckpoints: kept.map((note) => ({ name: 'kept', note })),
  });
const checkReceipt = async () =>
  verifyTlogProof(parseTlogProof((await log.reader.getReceipt(0))!), (await log.reader.getEntry(0))!, pinned);

beforeEach(async () => {
  fixture = new AuditLogFixture();
  log = await fixture.open({ signer: a });
  early = await signedBy(a);
  await list(a, vkeys(a, b));
  await list(a, vkeys(b), vkeys(a));
  await Promise.all(Array.from({ length: 300 }, () => log.append(draftOf('api'))));
  await list(b, vkeys(b, c));
  await list(b, vkeys(c), vkeys(b));
  await signedBy(c);
});
afterEach(() => fixture.close());

it('verifies the log and an early checkpoint from any pinned log signing key by following the signed key rotations', async () => {
  for (const from of [a, b, c]) {
    const report = await verify(from, early);
    expect(report).toMatchObject({ verdict: 'sound', currentKeys: vkeys(c), kept: [{ treeSize: 2 }] });
    expect(report.findings.some(({ kind }) => kind === 'retired-key')).toBe(from !== c);
  }
  expect((await checkReceipt()).treeSize).toBe(log.size);
  expect(await verify(thief)).toMatchObject({ verdict: 'changed', currentKeys: [] });
});

it('rejects checkpoints and receipts that an audit log signing key signed after its retirement', async () => {
  const late = await signedBy(a);
  expect((await verify(a)).findings[0]).toMatchObject({
    severity: 'problem',
    message: expect.stringContaining('retired before'),
  });
  await expect(checkReceipt()).rejects.toThrow('no known key');
  await signedBy(c);
  expect(await verify(a, late)).toMatchObject({ verdict: 'changed', kept: [] });
});

it.each([
  ['a retired key names a successor', a, thief],
  ['an untrusted key names itself', thief, thief],
  ['a retired key is reinstated', c, a],
])('rejects a key list in which %s', async (_, by, named) => {
  await list(by, vkeys(named), by === named ? [] : vkeys(by));
  await signedBy(named);
  expect((await verify(a)).verdict).toBe('changed');
  await expect(checkReceipt()).rejects.toThrow('no known key');
});

it('a verifier that pins the new log signing key does not trust the old one, even if the record of the rotation is withheld', () => {
  const trusted = new TrustedKeys(vkeys(b).map(parseVerifierKey), log.reader.keyLists.slice(0, 1));
  expect(() => verifyCheckpoint(early, trusted.keysFor(early))).toThrow('no known key');
});

it.each([
  { rootHash: Buffer.alloc(32) },
  { treeSize: 9999 },
  { key: makeLogSigner('other.example').verifierKey, retired: vkeys(c) },
])(
  'verification reports a list of log signing keys that was signed for another log or a forked history (%#)',
  async (more) => {
    await list(c, vkeys(c), [], more);
    await signedBy(c);
    expect((await verify(a)).findings[0]).toMatchObject({ kind: 'key-list', severity: 'problem' });
  },
);

it("does not trust a signed list of audit log keys that is altered, presented as a checkpoint or embedded in a workload's request", () => {
  const first = log.reader.keyLists[0]!;
  expect(() => new TrustedKeys(pinned, [first.replace(b.verifierKey, thief.verifierKey)])).toThrow(
    'is wrong',
  );
  expect(() => verifyCheckpoint(first, pinned)).toThrow();
  const inputs = { kind: 'log', operation: KEY_LIST_OPERATION, detail: { list: first } };
  expect(keyListIn(Buffer.from(JSON.stringify(draftOf('api', { inputs }))))).toBeUndefined();
});

it('reports a log copy that lacks a key rotation entry as incomplete, not tampered with', async () => {
  fixture.storage.tamper('tile/entries/000', () => undefined);
  expect(await verify(a)).toMatchObject({ verdict: 'incomplete', isSignatureVerified: false });
});

it('an audit log whose signing key was rotated opens if only its original key is trusted, but not with an unrelated key', async () => {
  await log.close();
  expect((await fixture.open({ signer: thief })).failure?.reason).toBe('AUDIT_INCONSISTENT');
  expect((await fixture.open({ signer: undefined, verifierKeys: vkeys(a) })).failure).toBeUndefined();
});

it('rejects a log key rotation that is signed by the incoming key or does not retire the outgoing key', async () => {
  await list(c, vkeys(c, thief));
  await list(thief, vkeys(thief), vkeys(c));
  await signedBy(thief);
  expect((await verify(c)).verdict).toBe('changed');
  await expect(checkReceipt()).rejects.toThrow('no known key');
  await list(c, vkeys(thief));
  await expect(checkReceipt()).rejects.toThrow('without retiring its signer');
});

it('verifies a log whose signing key rotation was rolled back, and rejects checkpoints signed by the abandoned key', async () => {
  await list(c, vkeys(c, thief));
  const forged = await signedBy(thief);
  await list(c, vkeys(c), vkeys(thief));
  await signedBy(c);
  expect((await verify(c)).findings.map(({ kind }) => kind)).toEqual(['unwitnessed']);
  const d = makeLogSigner(ORIGIN);
  await list(c, vkeys(d), vkeys(c));
  await signedBy(d);
  for (const from of [c, d])
    expect(await verify(from, forged)).toMatchObject({ verdict: 'changed', kept: [] });
});

it("rejects a checkpoint signed by an attacker's key, even if a forged audit entry lists that key as a former log signing key", async () => {
  const { note } = (await log.reader.getCheckpoint())!;
  await list(thief, vkeys(c), vkeys(thief), { treeSize: 9999 });
  const forged = await signedBy(thief);
  fixture.storage.tamper('checkpoint', () => Buffer.from(note));
  expect(await verify(c, forged)).toMatchObject({ verdict: 'changed', kept: [] });
});
