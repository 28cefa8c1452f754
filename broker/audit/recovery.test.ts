import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { AgedLog } from '../../test/fakes/audit/aged-log.ts';
import { AuditLogFixture, draftOf, ORIGIN } from '../../test/fakes/audit/audit-log-fixture.ts';
import { FakeStorage } from '../../test/fakes/audit/fake-storage.ts';
import { makeLogSigner } from '../../test/fakes/audit/log-signer.ts';
import { rejectionOf } from '../../test/fakes/runner/rejection.ts';
import { AuditError } from './entry/entry.ts';
import type { SignedTree } from './options.ts';
import { signNote } from './publish/signers.ts';
import { parseTreeHead } from './tlog/checkpoint.ts';
import { formatKeyList, KEY_LIST_OPERATION } from './tlog/key-list.ts';
import { parseNote } from './tlog/note.ts';
import { verifyLog } from './tlog/verify/verify-log.ts';
import { FileStorage } from './write/file-storage.ts';
import { readIfPresent } from './write/storage.ts';

let fixture: AuditLogFixture;
beforeEach(() => {
  fixture = new AuditLogFixture();
});
afterEach(() => fixture.close());

describe('opening an audit log that was modified offline', () => {
  const stranger = makeLogSigner(ORIGIN);

  it('rejects a checkpoint signed by an untrusted key', async () => {
    const forged = await fixture.open({ signer: stranger });
    await forged.append(draftOf('a'));
    await forged.close();
    for (const verifierKeys of [undefined, [], [fixture.signer.verifierKey]]) {
      const log = await fixture.open({ verifierKeys });
      expect(log.failure).toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
      await expect(log.append(draftOf('a'))).rejects.toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
      await expect(log.publish()).rejects.toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
    }
  });

  it('rejects a checkpoint signed by a retired key', async () => {
    const next = makeLogSigner(ORIGIN);
    const verifierKeys = [fixture.signer.verifierKey, next.verifierKey];
    const log = await fixture.open();
    await log.publish();
    const tree = parseTreeHead(parseNote((await log.reader.getCheckpoint())!.note).text);
    const text = formatKeyList({ ...tree, key: next.verifierKey, retired: [fixture.signer.verifierKey] });
    const detail = { list: await signNote(text, [fixture.signer]) };
    await log.append({
      kind: 'log',
      subject: 'lastmile',
      operation: KEY_LIST_OPERATION,
      decision: 'allow',
      detail,
    });
    await log.close();
    expect((await fixture.verify()).verdict).toBe('changed');
    expect((await fixture.open({ signer: next, verifierKeys })).failure).toMatchObject({
      reason: 'AUDIT_INCONSISTENT',
      message: expect.stringContaining('its key was retired'),
    });
  });

  it('rejects a pruning record that no checkpoint covers', async () => {
    const aged = new AgedLog();
    onTestFinished(() => aged.close());
    const log = await aged.begin();
    await log.retention.run();
    await log.close();
    await aged.storage.remove('checkpoint');
    expect((await aged.reopen()).failure?.message).toContain('no checkpoint covers entry');
  });

  it('rejects a signed log when no verifier key is known', async () => {
    const first = await fixture.open();
    await first.close();
    const log = await fixture.open({ signer: undefined });
    expect(log.failure).toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
  });

  it('reports AUDIT_INCONSISTENT if the log was replaced by an unsigned one that does not extend the last signed checkpoint', async () => {
    const signed: SignedTree[] = [];
    const log = await fixture.open({ onSigned: (tree) => signed.push(tree) });
    await log.append(draftOf('a'));
    await log.close();
    const signedTree = signed.at(-1)!;
    expect(signedTree.treeSize).toBe(3);
    const again = await fixture.open({ signedTree });
    expect(again.failure).toBeUndefined();
    await again.close();

    for (const entries of [0, 9]) {
      fixture.storage = new FakeStorage();
      const forged = await fixture.open({ signer: undefined });
      for (let i = 0; i < entries; i++) await forged.append(draftOf('b'));
      await forged.close();
      const taken = await fixture.open({ signedTree });
      expect(taken.failure).toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
    }
  });

  it('continues under a new key when the trusted old key signed the checkpoint', async () => {
    const first = await fixture.open();
    await first.append(draftOf('a'));
    await first.close();
    const next = makeLogSigner(ORIGIN);
    const log = await fixture.open({
      signer: next,
      verifierKeys: [next.verifierKey, fixture.signer.verifierKey],
    });
    expect(log.failure).toBeUndefined();
    await log.append(draftOf('a'));
    expect((await log.reader.getCheckpoint({})) ?? undefined).toMatchObject({ treeSize: 3 });
  });
});

describe('recovery on a real file system', () => {
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'lastmile-log-'));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  const openFiles = () =>
    fixture.open({ storage: new FileStorage(directory), indexPath: join(directory, 'index.sqlite') });

  it("keeps the audit log's query index across restarts, rebuilds it if missing or corrupt, and locks out a second broker", async () => {
    const log = await openFiles();
    await Promise.all(Array.from({ length: 300 }, (_, i) => log.append(draftOf(`w${i % 5}`))));
    await expect(openFiles()).rejects.toThrow('another broker');
    await log.close();
    const again = await openFiles();
    expect(await again.reader.query({ workload: 'spiffe://example.org/w3', limit: 1000 })).toHaveLength(60);
    await again.append(draftOf('w3'));
    await again.close();
    for (const damage of [
      (path: string) => rmSync(path),
      (path: string) => writeFileSync(path, 'not a database at all, not at all'),
    ]) {
      damage(join(directory, 'index.sqlite'));
      const rebuilt = await openFiles();
      const [newest] = await rebuilt.reader.query({ workload: 'spiffe://example.org/w3' });
      expect(newest!.entry.seq).toBe(60);
      await rebuilt.close();
    }
    const files = new FileStorage(directory);
    const report = await verifyLog({
      read: (path) => readIfPresent(files, path),
      verifierKeys: [fixture.signer.verifierKey],
    });
    expect(report).toMatchObject({ isSound: true, entries: 309, isSignatureVerified: true });
  });

  describe('unrelated files in the log directory', () => {
    const put = (path: string): string => {
      mkdirSync(dirname(join(directory, path)), { recursive: true });
      writeFileSync(join(directory, path), 'theirs');
      return path;
    };
    const isKept = (path: string) =>
      expect([path, readFileSync(join(directory, path), 'utf8')]).toEqual([path, 'theirs']);

    it('preserves them while removing its own temporary files', async () => {
      const first = await openFiles();
      await first.append(draftOf('a'));
      await first.close();
      const theirs = [
        'incoming/invoice.pdf',
        'incoming/.hidden',
        'segments/notes',
        'tile/0/000.p/mine',
        'x/y',
      ].map(put);
      put('incoming/17');
      const again = await openFiles();
      for (let i = 0; i < 5; i++) await again.append(draftOf('a'));
      await again.close();
      theirs.forEach(isKept);
      expect(existsSync(join(directory, 'incoming/17'))).toBe(false);
    });

    it('removes nothing when the directory holds a log with another origin', async () => {
      const first = await openFiles();
      await first.close();
      put('incoming/17');
      const other = await fixture.open({
        storage: new FileStorage(directory),
        origin: 'example.org/other',
        signer: makeLogSigner('example.org/other'),
      });
      expect(other.failure).toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
      await other.close();
      isKept('incoming/17');
    });

    it('refuses to create an audit log over existing tiles', async () => {
      const tile = put('tile/0/000');
      const log = await openFiles();
      expect(log.failure?.message).toContain('the tiles of a log');
      await expect(log.append(draftOf('a'))).rejects.toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
      await log.close();
      isKept(tile);
    });
  });

  it('detects lost entries when the index is ahead of the log', async () => {
    const log = await openFiles();
    await log.append(draftOf('a'));
    await log.close();
    for (const name of ['checkpoint', 'treehead']) rmSync(join(directory, name));
    for (const name of ['segments', 'tile']) rmSync(join(directory, name), { recursive: true });
    const emptied = await openFiles();
    expect(emptied.failure).toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
    await expect(emptied.append(draftOf('a'))).rejects.toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
  });

  it('reports AUDIT_INCONSISTENT if the audit log was replaced but its search index still records the original entries', async () => {
    const log = await openFiles();
    await log.append(draftOf('a'));
    await log.close();
    for (const name of ['checkpoint', 'treehead']) rmSync(join(directory, name));
    for (const name of ['segments', 'tile']) rmSync(join(directory, name), { recursive: true });
    const forged = await fixture.open({ storage: new FileStorage(directory), signer: undefined });
    for (let i = 0; i < 5; i++) await forged.append(draftOf('b'));
    await forged.close();
    const rewritten = await openFiles();
    expect(rewritten.failure).toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
  });
});

describe('a log with missing files', () => {
  const openFiles = (directory: string) =>
    fixture.open({ storage: new FileStorage(directory), indexPath: ':memory:' });
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'lastmile-log-'));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it('resumes from a copy whose tiles are newer than its tree head', async () => {
    const log = await openFiles(directory);
    await Promise.all(Array.from({ length: 250 }, () => log.append(draftOf('a'))));
    await log.publish();
    const older = ['checkpoint', 'treehead'].map(
      (name) => [name, readFileSync(join(directory, name))] as const,
    );
    await Promise.all(Array.from({ length: 20 }, () => log.append(draftOf('b'))));
    await log.close();
    for (const [name, bytes] of older) writeFileSync(join(directory, name), bytes);
    rmSync(join(directory, 'segments'), { recursive: true });
    const restored = await openFiles(directory);
    expect(restored.failure).toBeUndefined();
    // The copy has no entries beyond its tree head. The first new entry is `log.open`.
    expect(restored.size).toBe(252);
    await restored.append(draftOf('c'));
    await restored.close();
    expect(await openFiles(directory)).toMatchObject({ failure: undefined });
  });

  it('names the missing file and reports the log as incomplete, not tampered with', async () => {
    const log = await openFiles(directory);
    await Promise.all(Array.from({ length: 300 }, () => log.append(draftOf('a'))));
    await log.close();
    for (const path of ['tile/0/001.p/46', 'tile/entries/001.p/46', 'tile/0/000']) {
      const bytes = readFileSync(join(directory, path));
      rmSync(join(directory, path));
      // Rebuilding the index reads every entry.
      const opened = await openFiles(directory);
      const failed =
        path === 'tile/0/000' ? await rejectionOf(opened.reader.getReceipt(2), AuditError) : opened.failure;
      expect(failed).toMatchObject({ reason: 'AUDIT_INCONSISTENT' });
      expect(failed!.message).toContain(`is incomplete: ${path} is missing`);
      expect(failed!.message).not.toContain('inconsistent');
      await opened.close();
      writeFileSync(join(directory, path), bytes);
    }
  });

  it('fails with AUDIT_INCONSISTENT when reading entries whose tile file is missing, and still reads other entries', async () => {
    const log = await openFiles(directory);
    await Promise.all(Array.from({ length: 300 }, (_, i) => log.append(draftOf(`w${i % 2}`))));
    await log.publish();
    rmSync(join(directory, 'tile/entries/000'));
    for (const work of [
      () => log.reader.getEntry(3),
      () => log.reader.query({ workload: 'spiffe://example.org/w0', limit: 1000 }),
      () => log.reader.readPublished('tile/entries/000'),
    ])
      await expect(work()).rejects.toMatchObject({
        name: 'AuditError',
        reason: 'AUDIT_INCONSISTENT',
        message: expect.stringContaining('tile/entries/000 is missing'),
      });
    expect(await log.reader.getEntry(280)).toBeDefined();
    await log.close();
  });
});
