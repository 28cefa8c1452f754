// @module-tag heavy

import { generateKeyPairSync, type KeyObject, sign } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { textForms } from '../../../../test/fakes/commands/text-forms.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';
import { formatTreeHead } from '../../../audit/tlog/checkpoint.ts';
import { leafHash, nodeHash } from '../../../audit/tlog/hash.ts';
import {
  formatNote,
  formatVerifierKey,
  makeVerifierKey,
  parseVerifierKey,
} from '../../../audit/tlog/note.ts';
import { formatTlogProof } from '../../../audit/tlog/tlog-proof.ts';

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());
beforeEach(() => shell.forgetWhatWas());

/** A published two-entry log, signed with its own key. */
class TwoEntryLog {
  readonly files = new Map<string, Buffer>();
  readonly verifierKey: string;
  readonly entries: readonly Buffer[];
  readonly checkpoint: string;

  constructor(privateKey: KeyObject, publicKey: KeyObject) {
    const raw = publicKey.export({ format: 'der', type: 'spki' }).subarray(-32);
    const key = makeVerifierKey('example.org/log', raw);
    this.verifierKey = formatVerifierKey(key);
    const entry = (leaf: number, seq: number, prev: string): Buffer =>
      Buffer.from(
        JSON.stringify({
          v: 1,
          kind: 'key-use',
          salt: '',
          leaf,
          seq,
          prev,
          subject: 'spiffe://example.org/x',
          time: '2026-11-21T04:00:00.000Z',
          decision: 'deny',
          operation: 'sign',
          key: 'k',
          reason: 'POLICY_DENIED',
        }),
      );
    const first = entry(0, 0, '');
    const second = entry(1, 1, Buffer.from(leafHash(first)).toString('base64url'));
    this.entries = [first, second];
    const hashes = this.entries.map(leafHash);
    const text = formatTreeHead({
      origin: 'example.org/log',
      treeSize: 2,
      rootHash: nodeHash(hashes[0]!, hashes[1]!),
    });
    const signature = sign(null, Buffer.from(text), privateKey);
    this.checkpoint = formatNote({
      text,
      signatures: [{ name: key.name, noteKeyId: key.noteKeyId, signature }],
    });
    this.files.set('checkpoint', Buffer.from(this.checkpoint));
    this.files.set('tile/0/000.p/2', Buffer.concat(hashes));
    const lengthOf = (bytes: Buffer): Buffer => Buffer.from([bytes.length >> 8, bytes.length & 255]);
    this.files.set(
      'tile/entries/000.p/2',
      Buffer.concat(this.entries.flatMap((bytes) => [lengthOf(bytes), bytes])),
    );
  }

  receipt(leafIndex: 0 | 1): string {
    return formatTlogProof({
      leafIndex,
      hashes: [leafHash(this.entries[1 - leafIndex]!)],
      checkpoint: this.checkpoint,
    });
  }
}

describe('time option validation', () => {
  it.each([
    ['--since', '5'],
    ['--since', '2026-02-30'],
    ['--since', 'week 1'],
    ['--until', '2026-02-30T00:00:00Z'],
    ['--until', '1.5h'],
    ['--until', '-2h'],
    ['--since', '999999d'],
    ['--timeout', '0x10'],
    ['--timeout', '1e1'],
  ])('rejects the malformed option %s %s with a usage error', async (option, text) => {
    const run = await shell.run(['audit', 'list', option, text]);
    expect(run).toMatchObject({ code: 2, out: '' });
    expect(run.err).toContain('Give ');
  });

  it.each([
    ['2026-11-21T08:00:00Z', '2026-11-20T08:00:00Z'],
    ['2026-11-21T08:00:00+01:00', '2026-11-21T07:00:00Z'],
    ['1h', '2d'],
  ])('a range that is reversed or empty is refused: %s to %s', async (since, until) => {
    const run = await shell.run(['audit', 'list', '--since', since, '--until', until]);
    expect(run).toMatchObject({ code: 2, out: '' });
    expect(run.err).toContain('is not before --until');
  });
});

describe('audit', () => {
  const { privateKey, publicKey } = generateKeyPairSync('ed25519');
  const log = new TwoEntryLog(privateKey, publicKey);
  const other = generateKeyPairSync('ed25519');
  const strangersKey = new TwoEntryLog(other.privateKey, other.publicKey).verifierKey;
  let damaged: Map<string, Buffer>;

  beforeEach(() => {
    damaged = new Map(log.files);
    const { answers: table } = shell.broker;
    table.set('GetCheckpoint', () => ({
      checkpoint: log.checkpoint,
      verifierKey: log.verifierKey,
      verifierKeys: [log.verifierKey],
    }));
    table.set('ReadTile', ({ path }) => {
      const content = damaged.get(path as string);
      if (content === undefined) throw refusal('REQUEST_INVALID', 'no', 'the log has no such file');
      return { content };
    });
    table.set('GetEntry', () => ({
      entry: { leafIndex: 1, entry: log.entries[1]! },
      receipt: log.receipt(1),
    }));
    table.set('GetReceipt', () => ({ entry: log.entries[1]!, receipt: log.receipt(1) }));
  });

  function writeLog(name: string): string {
    for (const [path, content] of damaged) {
      const file = join(shell.cwd, name, path);
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, content);
    }
    return name;
  }

  it('verify reads a stored checkpoint in any encoding, and reports bad input as a usage error', async () => {
    const verify = (...more) => shell.run(['audit', 'verify', '--verifier-key', log.verifierKey, ...more]);
    const copy = writeLog('saved-copy');
    for (const [form, bytes] of textForms(log.checkpoint)) {
      writeFileSync(shell.path('saved'), bytes);
      expect((await verify('--directory', copy, '--checkpoint', 'saved')).code, form).toBe(0);
    }
    writeFileSync(shell.path('saved'), 'something else\n');
    expect(await verify('--directory', copy, '--checkpoint', 'saved')).toMatchObject({ code: 2, out: '' });
    expect(await verify('--directory', 'no-such-directory')).toMatchObject({ code: 2, out: '' });
    writeFileSync(shell.path(`${copy}/checkpoint`), log.checkpoint.replaceAll('\n', '\r\n'));
    expect(await verify('--directory', copy)).toMatchObject({
      code: 2,
      err: expect.stringContaining('CRLF'),
    });
  });

  it('list sends its filters and prints a table', async () => {
    shell.answers('Query', {
      entries: [{ leafIndex: 1, entry: log.entries[1]! }],
      logSize: 2,
      total: 1,
      start: {},
    });
    const run = await shell.run([
      'audit',
      'list',
      '--key',
      'k',
      '--decision',
      'deny',
      '--since',
      '2026-11-20T00:00:00Z',
      '--limit',
      '5',
    ]);
    expect(run.out).toBe(
      'LEAF  TIME                      OUTCOME  SUBJECT                 OPERATION  KEY  WHY\n' +
        '1     2026-11-21T04:00:00.000Z  deny     spiffe://example.org/x  sign       k    POLICY_DENIED\n',
    );
    expect(shell.seen).toMatchObject({
      filter: {
        conditions: [
          { dimension: 'key', values: ['k'] },
          { dimension: 'decision', values: ['deny'] },
        ],
        since: '2026-11-20T00:00:00.000Z',
      },
      limit: 5,
    });
  });

  it('show verifies the inclusion proof before printing', async () => {
    const run = await shell.run(['audit', 'show', '1', '--verifier-key', log.verifierKey, '--receipt', 'r']);
    expect(run.out).toContain('included in the signed checkpoint of 2 entries\n');
    expect(readFileSync(shell.path('r'), 'utf8')).toBe(log.receipt(1));
    const byBroker = await shell.run(['audit', 'show', '1']);
    expect(byBroker.out).toContain('with the key that the broker reports');
    for (const argv of [
      ['audit', 'show', '1', '--verifier-key', strangersKey],
      ['audit', 'show', '0'],
    ]) {
      expect(await shell.run(argv)).toMatchObject({ code: 4, out: '' });
    }
  });

  it('`receipt` verifies the receipt when --verifier-key is given, and exits 4 if it does not match the entry', async () => {
    const good = await shell.run([
      'receipt',
      '1',
      '--as',
      'payments',
      '--verifier-key',
      log.verifierKey,
      '--entry',
      'entry',
    ]);
    expect(good).toMatchObject({ code: 0, out: log.receipt(1) });
    expect(readFileSync(shell.path('entry')).equals(log.entries[1]!)).toBe(true);
    shell.broker.answers.set('GetReceipt', () => ({ entry: Buffer.from('{}'), receipt: log.receipt(1) }));
    const bad = await shell.run(['receipt', '1', '--as', 'payments', '--verifier-key', log.verifierKey]);
    expect(bad).toMatchObject({ code: 4, out: '' });
  });

  it('`audit checkpoint` prints the signed checkpoint unchanged', async () => {
    expect((await shell.run(['audit', 'checkpoint'])).out).toBe(log.checkpoint);
    expect(JSON.parse((await shell.run(['audit', 'checkpoint', '--json'])).out)).toEqual({
      checkpoint: log.checkpoint,
      verifierKey: log.verifierKey,
      verifierKeys: [log.verifierKey],
    });
  });

  it('verifier-key prints only the active key, in a form that --verifier-key @FILE accepts', async () => {
    shell.answers('GetCheckpoint', {
      checkpoint: log.checkpoint,
      verifierKey: log.verifierKey,
      verifierKeys: [log.verifierKey, strangersKey],
    });
    expect(await shell.run(['audit', 'verifier-key'])).toMatchObject({
      code: 0,
      out: `${log.verifierKey}\n`,
    });
    expect(JSON.parse((await shell.run(['audit', 'verifier-key', '--json'])).out)).toEqual({
      verifierKeys: [log.verifierKey],
    });
    await shell.run(['audit', 'verifier-key', '--out', 'all.vkey']);
    const found = ['audit', 'verify', '--directory', writeLog('several'), '--verifier-key', '@all.vkey'];
    expect((await shell.run(found)).code).toBe(0);
    writeFileSync(shell.path('all.vkey'), `${strangersKey}\n${log.verifierKey}\n`);
    expect((await shell.run(found)).code).toBe(0);
    for (const wrong of ['@none.vkey', 'nonsense', `${log.verifierKey}x`]) {
      writeFileSync(shell.path('none.vkey'), '\n');
      expect((await shell.run([...found.slice(0, -1), wrong])).code).toBe(2);
    }
  });

  const pinned = () => ['audit', 'verify', '--verifier-key', log.verifierKey];

  it('`audit verify` does not pass a log whose key only the broker vouches for', async () => {
    const { code, out, err } = await shell.run(['audit', 'verify']);
    expect([code, err]).toEqual([5, expect.stringContaining('--verifier-key @log.vkey')]);
    expect(out).toContain('signature verified, with the key that the broker itself reports');
    expect(out).toMatch(/^result: +INCOMPLETE$/m);
    expect(JSON.parse((await shell.run(['audit', 'verify', '--json'])).out)).toMatchObject({
      verdict: 'incomplete',
      isSound: false,
    });
  });

  it('verify checks the log against externally stored checkpoints', async () => {
    writeFileSync(shell.path('kept'), log.checkpoint);
    const copy = ['audit', 'verify', '--directory', writeLog('kept-log'), '--verifier-key', log.verifierKey];
    const sound = await shell.run([...copy, '--checkpoint', 'kept', '--checkpoint', './kept']);
    expect(sound).toMatchObject({ code: 0, err: '' });
    expect(sound.out).toMatch(/^extends: +kept, over 2 entries$/m);
    expect(sound.out).toMatch(/^extends: +\.\/kept, over 2 entries$/m);
    expect((await shell.run([...pinned(), '--checkpoint', 'kept'])).code).toBe(0);
    const text = formatTreeHead({ origin: 'example.org/log', treeSize: 3, rootHash: leafHash(Buffer.of(1)) });
    writeFileSync(
      shell.path('later'),
      formatNote({
        text,
        signatures: [
          { ...parseVerifierKey(log.verifierKey), signature: sign(null, Buffer.from(text), privateKey) },
        ],
      }),
    );
    for (const argv of [copy, ['audit', 'verify']]) {
      const cut = await shell.run([...argv, '--checkpoint', 'kept', '--checkpoint', 'later']);
      expect(cut.code).toBe(4);
      expect(cut.out).toContain('the log ends at 2 entries, but later was signed over 3');
    }
    expect((await shell.run([...copy, '--checkpoint', 'nowhere'])).code).toBe(2);
  });

  it('`audit verify` verifies a log either online through the broker or offline from a directory', async () => {
    const online = await shell.run(pinned());
    expect(online).toMatchObject({ code: 0, err: '' });
    expect(online.out).toMatch(/^result: +valid$/m);
    expect(online.out).toContain('no witness cosigned this log');
    writeFileSync(shell.path('log.vkey'), `${log.verifierKey}\n`);
    const offline = await shell.run([
      'audit',
      'verify',
      '--directory',
      writeLog('sound'),
      '--verifier-key',
      '@log.vkey',
      '--json',
    ]);
    expect(offline.code).toBe(0);
    expect(JSON.parse(offline.out)).toMatchObject({
      entries: 2,
      subjects: 1,
      checkpointSize: 2,
      isSound: true,
      isSignatureVerified: true,
    });
  });

  it.each([
    [
      'tile/entries/000.p/2',
      (b: Buffer) => Buffer.from(b.toString('latin1').replace('POLICY_DENIED', 'policy_denied'), 'latin1'),
    ],
    ['tile/0/000.p/2', (b: Buffer) => Buffer.concat([b.subarray(32), b.subarray(0, 32)])],
    ['checkpoint', (b: Buffer) => Buffer.from(b.toString().replace('\n2\n', '\n1\n'))],
  ] as const)('verify exits 4 when %s is modified', async (path, change) => {
    const now = change(log.files.get(path)!);
    damaged.set(path, now);
    const online = await shell.run(['audit', 'verify']);
    expect(online.code).toBe(4);
    expect(online.out).toMatch(/^result: +INVALID$/m);
    const name = `damaged-${path.replaceAll('/', '-')}-${now.length}`;
    mkdirSync(shell.path(name), { recursive: true });
    const offline = await shell.run([
      'audit',
      'verify',
      '--directory',
      writeLog(name),
      '--verifier-key',
      log.verifierKey,
    ]);
    expect(offline.code).toBe(4);
  });

  it.each(['tile/entries/000.p/2', 'tile/0/000.p/2', 'checkpoint'])(
    '`audit verify` exits 5 (incomplete), not 4 (invalid), when %s is missing',
    async (path) => {
      damaged.delete(path);
      const name = `lacks-${path.replaceAll('/', '-')}`;
      for (const argv of [
        ['audit', 'verify'],
        ['audit', 'verify', '--directory', writeLog(name), '--verifier-key', log.verifierKey],
      ]) {
        const run = await shell.run(argv);
        expect(run.code).toBe(5);
        expect(run.out).toMatch(/^result: +INCOMPLETE$/m);
        expect(run.err).toContain('the parts that are present are valid');
      }
    },
  );

  it('verify exits 5 with a specific hint when the broker has lost a file', async () => {
    shell.broker.answers.set('ReadTile', ({ path }) => {
      const content = log.files.get(path as string);
      if (path === 'tile/0/000.p/2')
        throw refusal('AUDIT_INCONSISTENT', 'no', 'the audit log lacks something');
      if (content === undefined) throw refusal('REQUEST_INVALID', 'no', 'there is no such tile');
      return { content };
    });
    const online = await shell.run(['audit', 'verify']);
    expect(online.code).toBe(5);
    expect(online.err).toContain('the broker has lost files that it published');
  });

  it('verify exits 4 with the wrong verifier key', async () => {
    expect((await shell.run(['audit', 'verify', '--verifier-key', strangersKey])).code).toBe(4);
  });

  it('`audit verify` exits 3 (unreachable), not 4 (invalid), when the connection is lost', async () => {
    shell.broker.answers.set('ReadTile', () => {
      shell.broker.cut();
      return new Promise(() => undefined);
    });
    expect((await shell.run(['audit', 'verify'])).code).toBe(3);
  });
});
