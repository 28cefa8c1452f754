// @module-tag heavy

// Applies each kind of damage to the same published log, and checks that verification tells them apart.

import { generateKeyPairSync, type KeyObject, sign } from 'node:crypto';
import * as fc from 'fast-check';
import { beforeAll, describe, expect, it } from 'vitest';
import { runsOf } from '../../../../test/fakes/runner/property-runs.ts';
import { formatTreeHead } from '../checkpoint.ts';
import { leafHash } from '../hash.ts';
import { formatNote, formatVerifierKey, makeVerifierKey } from '../note.ts';
import type { PublishedLog } from '../published.ts';
import { TILE_WIDTH, tilePath } from '../tile.ts';
import { TreeEdge } from '../tree-edge.ts';
import { verifyLog } from './verify-log.ts';

const ORIGIN = 'log.example/verify';
const { privateKey, publicKey } = generateKeyPairSync('ed25519');
const key = makeVerifierKey(ORIGIN, publicKey.export({ format: 'der', type: 'spki' }).subarray(-32));
const verifierKeys = [formatVerifierKey(key)];

type Fields = Record<string, unknown>;

/** Builds a log as its key holder could forge it: valid hashes and signature over arbitrary entries. */
function writeLog(
  count: number,
  change: (fields: Fields) => Fields = (fields) => fields,
): Map<string, Uint8Array> {
  const files = new Map<string, Uint8Array>();
  const edge = new TreeEdge();
  const heads = new Map<string, { seq: number; prev: string }>();
  let bundle: Uint8Array[] = [];
  for (let leaf = 0; leaf < count; leaf++) {
    const subject = `w${leaf % 3}`;
    const { seq, prev } = heads.get(subject) ?? { seq: 0, prev: '' };
    const time = new Date(1_700_000_000_000 + leaf).toISOString();
    const entry = Buffer.from(JSON.stringify(change({ leaf, prev, seq, subject, time, v: 1 })));
    const hash = leafHash(entry);
    heads.set(subject, { seq: seq + 1, prev: Buffer.from(hash).toString('base64url') });
    edge.append(hash, (tile) => files.set(tilePath(tile), tile.bytes));
    bundle.push(Buffer.concat([Uint8Array.of(entry.length >> 8, entry.length & 255), entry]));
    const width = bundle.length;
    if (width === TILE_WIDTH || leaf === count - 1) {
      files.set(
        tilePath({ level: 'entries', index: Math.floor(leaf / TILE_WIDTH), width }),
        Buffer.concat(bundle),
      );
      bundle = [];
    }
  }
  for (const tile of edge.partialTiles()) files.set(tilePath(tile), tile.bytes);
  const text = formatTreeHead({ origin: ORIGIN, treeSize: count, rootHash: edge.root() });
  const signature = sign(null, Buffer.from(text), privateKey);
  files.set('checkpoint', Buffer.from(formatNote({ text, signatures: [{ ...key, signature }] })));
  return files;
}

/** Exposes the files as a directory would. */
function logOf(files: ReadonlyMap<string, Uint8Array>): PublishedLog {
  return {
    read: async (path) => files.get(path),
    list: async (directory) =>
      [...files.keys()]
        .filter((path) => path.startsWith(`${directory}/`))
        .map((path) => path.slice(directory.length + 1)),
  };
}

async function problems(files: Map<string, Uint8Array>): Promise<string[]> {
  const report = await verifyLog({ read: async (path) => files.get(path), verifierKeys });
  const found = report.findings
    .filter(({ severity }) => severity === 'problem')
    .map(({ message }) => message);
  expect(report.isSound).toBe(found.length === 0);
  return found;
}

describe('verifyLog', () => {
  let files: Map<string, Uint8Array>;
  beforeAll(() => {
    files = writeLog(600);
  });

  it("reports an entry whose lastUse hides its subject's key use", async () => {
    const use = { kind: 'key-use', decision: 'allow' };
    const claiming = (lastUse: number | undefined) =>
      writeLog(7, (fields) => ({
        ...fields,
        lastUse: -1,
        ...{ 0: use, 3: { lastUse: 0 }, 6: { lastUse } }[fields.leaf],
      }));
    for (const lastUse of [0, 3, undefined]) expect(await problems(claiming(lastUse))).toEqual([]);
    expect(await problems(claiming(-1))).toEqual(["the entry's lastUse hides a key use of w0"]);
  });

  it('accepts an intact log and notes that it is unwitnessed', async () => {
    const report = await verifyLog({ read: async (path) => files.get(path), verifierKeys });
    expect(report).toMatchObject({
      entries: 600,
      subjects: 3,
      checkpointSize: 600,
      isSignatureVerified: true,
      witnessed: false,
      isSound: true,
    });
    expect(report.findings.map(({ message }) => message).join()).toContain('no witness');
  });

  it('finds any flipped byte in any file', async () => {
    for (const [path, bytes] of files) {
      for (const at of [0, 1, bytes.length >> 1, bytes.length - 2]) {
        const changed = Uint8Array.from(bytes);
        changed[at] = changed[at]! ^ 4;
        expect([path, at, (await problems(new Map(files).set(path, changed))).length > 0]).toEqual([
          path,
          at,
          true,
        ]);
      }
    }
  });

  it('reports any missing file as incomplete, not tampered with', async () => {
    for (const path of files.keys()) {
      const fewer = new Map(files);
      fewer.delete(path);
      const report = await verifyLog({ read: async (name) => fewer.get(name), verifierKeys });
      expect([path, report.verdict]).toEqual([path, 'incomplete']);
    }
  });

  it.each([
    ['a gap in a subject’s sequence numbers', { seq: 9000 }, 'where number'],
    ['a broken chain', { prev: 'AAAA' }, 'is not linked to the previous entry'],
    ['a wrong index', { leaf: 1 }, 'claims to be entry 1'],
    ['another version', { v: 2 }, 'not an entry of version 1'],
  ])(
    "detects an invalid audit entry (%s) even though the checkpoint's signature is valid",
    async (_, wrong, message) => {
      const found = await problems(
        writeLog(600, (fields) => (fields.leaf === 400 ? { ...fields, ...wrong } : fields)),
      );
      expect(found[0]).toContain(message);
    },
  );

  it('reports a backward clock step without failing verification', async () => {
    const back = writeLog(5, (fields) =>
      fields.leaf === 3 ? { ...fields, time: '2001-01-01T00:00:00.000Z' } : fields,
    );
    const report = await verifyLog({ read: async (path) => back.get(path), verifierKeys });
    expect(report.isSound).toBe(true);
    expect(report.findings.find(({ leafIndex }) => leafIndex === 3)?.message).toContain('clock went back');
  });

  it('fails with the wrong verifier key and reports a missing one', async () => {
    const other = generateKeyPairSync('ed25519')
      .publicKey.export({ format: 'der', type: 'spki' })
      .subarray(-32);
    const wrong = await verifyLog({
      read: async (path) => files.get(path),
      verifierKeys: [formatVerifierKey(makeVerifierKey(ORIGIN, other))],
    });
    expect(wrong).toMatchObject({ isSound: false, isSignatureVerified: false });
    const unchecked = await verifyLog({ read: async (path) => files.get(path) });
    expect(unchecked).toMatchObject({ isSound: true, isSignatureVerified: false });
    expect(unchecked.findings.map(({ message }) => message).join()).toContain('no verifier key');
  });

  it('accepts a full tile in place of a partial one, as tlog-tiles allows', async () => {
    const longer = writeLog(600);
    const shorter = writeLog(300);
    longer.set('checkpoint', shorter.get('checkpoint')!);
    for (const path of [...longer.keys()].filter((name) => name.includes('.p/'))) longer.delete(path);
    longer.set('tile/1/000.p/1', shorter.get('tile/1/000.p/1')!);
    expect(await problems(longer)).toEqual([]);
  });
});

describe('verdicts and truncated findings', () => {
  const zigzag = (fields: Fields): Fields => ({
    ...fields,
    time: new Date(
      1_700_000_000_000 + (fields['leaf'] as number) * (-1) ** (fields['leaf'] as number),
    ).toISOString(),
  });

  it('reports tampered entries first, even if thousands of timestamp warnings overflow the list of findings', async () => {
    const signed = writeLog(5000, zigzag);
    const rewritten = writeLog(5000, (fields) => ({ ...zigzag(fields), note: 'of another workload' }));
    rewritten.set('checkpoint', signed.get('checkpoint')!);
    const report = await verifyLog({ read: async (path) => rewritten.get(path), verifierKeys });
    expect(report).toMatchObject({ isSignatureVerified: true, isSound: false });
    // Problems are listed first, regardless of discovery order.
    expect(report.findings[0]).toMatchObject({
      severity: 'problem',
      message: 'the first 5000 entries do not match the signed checkpoint',
    });
    const shown = report.findings.filter(({ kind }) => kind === 'clock').length;
    expect(shown + report.leftOut.clock!).toBe(2500);
    expect(report.leftOut).toEqual({ clock: 2500 - shown });
  });

  it('reports every kind of problem despite thousands of one kind, and counts omitted findings', async () => {
    const signed = writeLog(3000);
    const rewritten = writeLog(3000, (fields) => ({ ...fields, leaf: 7 }));
    rewritten.set('checkpoint', signed.get('checkpoint')!);
    rewritten.set('tile/0/000', signed.get('tile/0/000')!);
    const report = await verifyLog({ read: async (path) => rewritten.get(path), verifierKeys });
    expect(report.isSound).toBe(false);
    expect(new Set(report.findings.map(({ kind }) => kind))).toEqual(
      new Set(['entry-index', 'root', 'tile', 'unwitnessed']),
    );
    const shown = report.findings.filter(({ kind }) => kind === 'entry-index').length;
    expect(report.leftOut).toEqual({ 'entry-index': 2999 - shown });
  });

  it('reports how many entries no signature covers', async () => {
    const longer = writeLog(600);
    longer.set('checkpoint', writeLog(300).get('checkpoint')!);
    const [head] = Buffer.from(writeLog(600).get('checkpoint')!).toString().split('\n\n');
    longer.set('treehead', Buffer.from(`${head}\n`));
    const report = await verifyLog({ read: async (path) => longer.get(path), verifierKeys });
    expect(report).toMatchObject({ entries: 600, checkpointSize: 300, isSound: true });
    expect(report.findings.map(({ message }) => message).join()).toContain('last 300 entries');
  });

  it('checks the root hash of an empty log', async () => {
    const text = `${ORIGIN}\n0\n${Buffer.alloc(32).toString('base64')}\n`;
    const signature = sign(null, Buffer.from(text), privateKey);
    const note = Buffer.from(formatNote({ text, signatures: [{ ...key, signature }] }));
    expect(await problems(new Map([['checkpoint', note]]))).toContain(
      'the first 0 entries do not match the signed checkpoint',
    );
  });
});

describe('incomplete copies', () => {
  const logs = new Map<number, Map<string, Uint8Array>>();
  const at = (size: number): Map<string, Uint8Array> => {
    let log = logs.get(size);
    if (log === undefined) {
      log = writeLog(size);
      logs.set(size, log);
    }
    return log;
  };
  const treeHead = (size: number): Uint8Array =>
    Buffer.from(`${Buffer.from(at(size).get('checkpoint')!).toString().split('\n\n')[0]}\n`);
  const tilesOf = (size: number): [string, Uint8Array][] =>
    [...at(size)].filter(([path]) => path.startsWith('tile/'));
  const sizes = fc.constantFrom(1, 2, 255, 256, 257, 300, 511, 512, 513, 600);

  it('verifies a copy of the audit log if its tiles reach at least its recorded size, and otherwise reports it as incomplete', async () => {
    await fc.assert(
      fc.property(sizes, sizes, sizes, async (checkpoint, head, tiles) => {
        const copy = new Map(tilesOf(tiles));
        copy.set('checkpoint', at(checkpoint).get('checkpoint')!).set('treehead', treeHead(head));
        const report = await verifyLog({ ...logOf(copy), verifierKeys });
        const isWhole = tiles >= Math.max(checkpoint, head);
        expect(report).toMatchObject({
          verdict: isWhole ? 'sound' : 'incomplete',
          isSignatureVerified: true,
        });
        // If only the tree head is ahead of the tiles, the signed part is still verified.
        if (checkpoint === tiles) expect(report.entries).toBe(checkpoint);
      }),
      { numRuns: runsOf(60) },
    );
  });

  it('reports a log with a missing file as incomplete, but as tampered with if another file is also corrupt', async () => {
    const whole = new Map(at(600)).set('treehead', treeHead(600));
    for (const lost of at(600).keys()) {
      for (const wrong of ['tile/entries/000', 'tile/0/001']) {
        if (lost === wrong) continue;
        const copy = new Map(whole);
        copy.delete(lost);
        expect([lost, (await verifyLog({ ...logOf(copy), verifierKeys })).verdict]).toEqual([
          lost,
          'incomplete',
        ]);
        const bytes = Uint8Array.from(whole.get(wrong)!);
        bytes[40] = bytes[40]! ^ 1;
        copy.set(wrong, bytes);
        expect([lost, (await verifyLog({ ...logOf(copy), verifierKeys })).verdict]).toEqual([
          lost,
          'changed',
        ]);
      }
    }
  });

  it('reports a missing file of audit entries and still verifies the entries after it', async () => {
    const copy = new Map(at(600));
    copy.delete('tile/entries/000');
    const report = await verifyLog({ ...logOf(copy), verifierKeys });
    expect(report).toMatchObject({ verdict: 'incomplete', entries: 344 });
    expect(report.findings.map(({ message }) => message)).toContain('entries 0 to 255 are missing');
    // A missing bundle may leave gaps in a subject's sequence, but never duplicates.
    const twice = writeLog(600, (fields) => (fields['leaf'] === 599 ? { ...fields, seq: 180 } : fields));
    twice.delete('tile/entries/000');
    expect(await problems(twice)).toEqual(['entry number 180 of w2, where number 199 is expected']);
  });

  it('retries when the log grows during verification', async () => {
    let size = 252;
    const grows: PublishedLog = {
      read: async (path) => {
        if (size < 270) size++;
        if (path === 'treehead') return treeHead(size);
        return at(size).get(path);
      },
      list: (directory) => logOf(at(size)).list!(directory),
    };
    const report = await verifyLog({ ...grows, verifierKeys });
    expect(size).toBeGreaterThan(256);
    expect(report).toMatchObject({ verdict: 'sound', isSignatureVerified: true });
  });

  it('terminates when a directory lists files that do not exist', async () => {
    const copy = new Map(at(300));
    copy.delete('tile/0/001.p/44');
    const dangling: PublishedLog = {
      ...logOf(copy),
      list: async () => ['45', 'x', '99'],
    };
    expect(await verifyLog({ ...dangling, verifierKeys })).toMatchObject({ verdict: 'incomplete' });
  });
});

describe('tile length validation', () => {
  it.each([1, 31, 32, 64])(
    'detects %i extra bytes at the end of any tile, even a tile that extends beyond the checkpoint',
    async (more) => {
      const exact = writeLog(600);
      // These tiles are wider than a tree of size 550 needs.
      const wider = new Map(exact).set('checkpoint', writeLog(550).get('checkpoint')!);
      for (const files of [exact, wider]) {
        for (const [path, bytes] of files) {
          if (!path.startsWith('tile/')) continue;
          for (const fill of [0, 7]) {
            const longer = Buffer.concat([bytes, Buffer.alloc(more, fill)]);
            const report = await verifyLog({ ...logOf(new Map(files).set(path, longer)), verifierKeys });
            expect([path, report.verdict]).toEqual([path, 'changed']);
          }
        }
      }
    },
  );

  it('finds a tile that is too short', async () => {
    const files = writeLog(600);
    for (const [path, bytes] of files) {
      if (!path.startsWith('tile/')) continue;
      for (const fewer of [1, 32]) {
        const shorter = bytes.subarray(0, bytes.length - fewer);
        const report = await verifyLog({ ...logOf(new Map(files).set(path, shorter)), verifierKeys });
        expect([path, fewer, report.verdict]).toEqual([path, fewer, 'changed']);
      }
    }
  });
});

describe('externally stored checkpoints', () => {
  const noteOf = (files: ReadonlyMap<string, Uint8Array>): string =>
    Buffer.from(files.get('checkpoint')!).toString();
  const against = (files: ReadonlyMap<string, Uint8Array>, ...notes: string[]) =>
    verifyLog({
      ...logOf(files),
      verifierKeys,
      keptCheckpoints: notes.map((note, i) => ({ name: `kept-${i}`, note })),
    });

  it('verifies each checkpoint against the log', async () => {
    const log = writeLog(600);
    const report = await against(log, noteOf(writeLog(1)), noteOf(writeLog(257)), noteOf(log));
    expect(report.verdict).toBe('sound');
    expect(report.kept).toEqual([
      { name: 'kept-0', treeSize: 1 },
      { name: 'kept-1', treeSize: 257 },
      { name: 'kept-2', treeSize: 600 },
    ]);
  });

  it('detects the rollback of an otherwise valid log', async () => {
    const report = await against(writeLog(300), noteOf(writeLog(200)), noteOf(writeLog(301)));
    expect(report).toMatchObject({ verdict: 'changed', kept: [{ name: 'kept-0', treeSize: 200 }] });
    expect(report.findings[0]?.message).toContain(
      'the log ends at 300 entries, but kept-1 was signed over 301',
    );
  });

  it('detects history that was rewritten and re-signed with the log key', async () => {
    const rewritten = writeLog(600, (fields) =>
      fields['leaf'] === 10 ? { ...fields, key: 'another' } : fields,
    );
    expect(await problems(rewritten)).toEqual([]);
    const report = await against(rewritten, noteOf(writeLog(10)), noteOf(writeLog(12)));
    expect(report).toMatchObject({ verdict: 'changed', kept: [{ name: 'kept-0', treeSize: 10 }] });
    expect(report.findings[0]?.message).toBe('the first 12 entries do not match kept-1');
  });

  it('rejects a checkpoint that is modified, signed by another key or from another log', async () => {
    const note = noteOf(writeLog(200));
    const of = (origin: string, signer: KeyObject): string => {
      const text = formatTreeHead({ origin, treeSize: 200, rootHash: Buffer.alloc(32) });
      return formatNote({
        text,
        signatures: [{ ...key, name: origin, signature: sign(null, Buffer.from(text), signer) }],
      });
    };
    const stranger = generateKeyPairSync('ed25519').privateKey;
    for (const [wrong, why] of [
      [note.replace('\n200\n', '\n100\n'), 'signature'],
      [of(ORIGIN, stranger), 'signature'],
      [of('log.example/other', privateKey), 'no known key'],
      ['not a note', 'no signatures'],
      ['', 'no signatures'],
    ] as const) {
      const report = await against(writeLog(300), note, wrong);
      expect(report).toMatchObject({ verdict: 'changed', kept: [{ name: 'kept-0', treeSize: 200 }] });
      expect(report.findings[0]?.message).toContain(`kept-1: `);
      expect(report.findings[0]?.message).toContain(why);
    }
  });

  it('does not confirm a checkpoint that covers missing entries', async () => {
    const log = writeLog(600);
    log.delete('tile/entries/001');
    log.delete('tile/0/001');
    const report = await against(log, noteOf(writeLog(100)), noteOf(writeLog(500)));
    expect(report).toMatchObject({ verdict: 'incomplete', kept: [{ name: 'kept-0', treeSize: 100 }] });
  });

  it('accepts a checkpoint signed by any of the trusted keys', async () => {
    const other = generateKeyPairSync('ed25519');
    const second = makeVerifierKey(
      ORIGIN,
      other.publicKey.export({ format: 'der', type: 'spki' }).subarray(-32),
    );
    const text = `${noteOf(writeLog(200)).split('\n\n')[0]}\n`;
    const note = formatNote({
      text,
      signatures: [{ ...second, signature: sign(null, Buffer.from(text), other.privateKey) }],
    });
    expect((await against(writeLog(300), note)).verdict).toBe('changed');
    const report = await verifyLog({
      ...logOf(writeLog(300)),
      verifierKeys: [formatVerifierKey(second), ...verifierKeys],
      keptCheckpoints: [{ name: 'kept', note }],
    });
    expect(report).toMatchObject({ verdict: 'sound', kept: [{ treeSize: 200 }] });
  });

  it('accepts a lost audit log signing key only on externally stored checkpoints, and requires at least one that it signed', async () => {
    const other = generateKeyPairSync('ed25519');
    const lost = makeVerifierKey(
      ORIGIN,
      other.publicKey.export({ format: 'der', type: 'spki' }).subarray(-32),
    );
    const signedByLost = (note: string): string => {
      const text = `${note.split('\n\n')[0]}\n`;
      const signature = sign(null, Buffer.from(text), other.privateKey);
      return formatNote({ text, signatures: [{ ...lost, signature }] });
    };
    const log = writeLog(300);
    const earlierKeys = [formatVerifierKey(lost)];
    const check = (files: ReturnType<typeof writeLog>, ...notes: readonly string[]) =>
      verifyLog({
        ...logOf(files),
        verifierKeys,
        earlierKeys,
        keptCheckpoints: notes.map((note, i) => ({ name: `kept-${i}`, note })),
      });
    const before = signedByLost(noteOf(writeLog(200)));
    expect(await check(log, before)).toMatchObject({ verdict: 'sound', kept: [{ treeSize: 200 }] });
    // A rewritten log has a different prefix, which only a checkpoint from the lost key can reveal.
    const rewritten = signedByLost(noteOf(writeLog(200)).replace(/\n200\n/, '\n150\n'));
    expect((await check(log, rewritten)).verdict).toBe('changed');
    expect((await check(log)).verdict).toBe('changed');
    expect((await check(log, noteOf(writeLog(200)))).findings[0]?.message).toContain(
      'no given checkpoint is signed by the earlier key',
    );
    // An attacker who finds the lost key cannot sign a newer log with it.
    const stolen = new Map(log).set('checkpoint', Buffer.from(signedByLost(noteOf(log))));
    expect((await check(stolen, before)).verdict).toBe('changed');
  });
});
