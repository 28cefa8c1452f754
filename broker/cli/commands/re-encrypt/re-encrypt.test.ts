// @module-tag heavy

import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import {
  chmodSync,
  existsSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';
import { sealInMemory } from '../../../client/envelope/envelope.ts';
import { ciphertextHeader, joinCiphertext, parseCiphertext } from '../../../keys/ciphertext.ts';

const LOG = { origin: 'log.example.org', leafIndex: 17 };

let shell: CommandLine;
/** The active version of every key. */
let active: number;

/** A fake token that leaves the plaintext in the clear. The command is under test, not the broker. */
function seal(key: string, version: number, plaintext: Uint8Array): Buffer {
  const header = ciphertextHeader('A256GCM', key, version);
  return joinCiphertext(header, randomBytes(12), Buffer.concat([plaintext, Buffer.alloc(16)]));
}
const openedOf = (ciphertext: Uint8Array): Buffer =>
  Buffer.from(parseCiphertext(ciphertext)!.sealed.subarray(0, -16));
const versionIn = (name: string): number => parseCiphertext(readFileSync(shell.path(name)))!.version;

beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());

beforeEach(() => {
  active = 1;
  const { answers } = shell.broker;
  answers.clear();
  answers.set('WatchKeys', () => ({ cursor: 'c', keys: [] }));
  answers.set('ListKeys', () => ({
    keys: ['app/box', 'app/other'].map((key) => ({
      key,
      activeVersion: active,
      purpose: 'encrypt',
      algorithms: ['A256GCM'],
      operations: ['re-encrypt'],
    })),
  }));
  answers.set('Encrypt', ({ key, plaintext }) => ({
    ciphertext: seal(key as string, active, plaintext as Buffer),
    version: active,
    log: LOG,
  }));
  answers.set('GenerateDataKey', ({ key, length }) => {
    const plaintext = randomBytes(length as number);
    return { plaintext, wrapped: seal(key as string, active, plaintext), version: active, log: LOG };
  });
  answers.set('Decrypt', ({ ciphertext }) => ({
    plaintext: openedOf(ciphertext as Buffer),
    version: active,
    log: LOG,
  }));
  answers.set('ReEncrypt', ({ key, ciphertext }) => ({
    ciphertext: seal(key as string, active, openedOf(ciphertext as Buffer)),
    version: active,
    log: LOG,
  }));
});

const encrypt = async (key: string, name: string, plaintext: Buffer): Promise<void> => {
  const run = await shell.run(['encrypt', key, '--as', 'payments', '--out', name], { stdin: plaintext });
  expect(run).toMatchObject({ code: 0 });
};

describe('re-encrypt', () => {
  it('re-encrypts only files under an earlier version of the key, large or small', async () => {
    mkdirSync(shell.path('archive/deep'), { recursive: true });
    const large = randomBytes(200_000);
    await encrypt('app/box', 'archive/small', Buffer.from('card data'));
    await encrypt('app/box', 'archive/deep/large', large);
    await encrypt('app/other', 'archive/other', Buffer.from('not asked for'));
    chmodSync(shell.path('archive/small'), 0o640);
    writeFileSync(shell.path('archive/notes.txt'), 'no ciphertext');
    writeFileSync(shell.path('archive/empty'), '');
    active = 2;
    await encrypt('app/box', 'archive/new', Buffer.from('made today'));
    const newest = readFileSync(shell.path('archive/new'));

    const run = ['re-encrypt', 'archive', '--key', 'app/box', '--as', 'payments', '--json'];
    const first = await shell.run(run);
    expect(first).toMatchObject({ code: 0, err: '' });
    expect(JSON.parse(first.out)).toEqual({ reEncrypted: 2, upToDate: 1, others: 3, failed: 0, skipped: 0 });
    expect([versionIn('archive/small'), versionIn('archive/other')]).toEqual([2, 1]);
    expect(statSync(shell.path('archive/small')).mode & 0o777).toBe(0o640);
    expect(readFileSync(shell.path('archive/new')).equals(newest)).toBe(true);
    expect(readFileSync(shell.path('archive/notes.txt'), 'utf8')).toBe('no ciphertext');
    const opened = await shell.run([
      ...['decrypt', 'app/box', 'archive/deep/large', '--as', 'payments', '--out', 'opened'],
    ]);
    expect(opened).toMatchObject({ code: 0 });
    expect(readFileSync(shell.path('opened')).equals(large)).toBe(true);

    expect(JSON.parse((await shell.run(run)).out)).toMatchObject({ reEncrypted: 0, upToDate: 3 });
  });

  it.each(['hex', 'base64'])('reports a ciphertext in %s instead of ignoring it', async (form) => {
    writeFileSync(shell.path('as-text'), `${seal('app/box', 1, Buffer.from('card')).toString(form)}\n`);
    const run = await shell.run(['re-encrypt', 'as-text', '--as', 'payments']);
    expect(run).toMatchObject({ code: 1, err: expect.stringContaining('a ciphertext in hex or base64') });
  });

  it('keeps and reports a file whose ciphertext is rejected, and continues', async () => {
    for (const name of ['a', 'b', 'c']) await encrypt('app/box', name, Buffer.from(name));
    active = 2;
    const { answers } = shell.broker;
    const move = answers.get('ReEncrypt')!;
    answers.set('ReEncrypt', (request, call) => {
      if (openedOf(request.ciphertext as Buffer).toString() === 'b')
        throw refusal('CIPHERTEXT_REJECTED', 'no', 'ciphertext rejected');
      return move(request, call);
    });
    const run = await shell.run(['re-encrypt', 'a', 'b', 'c', '--as', 'payments']);
    expect(run).toMatchObject({
      code: 1,
      out: '2 re-encrypted, 0 already up to date, 0 ignored\n',
    });
    expect(run.err).toMatch(/\/b: .*ciphertext rejected/);
    expect(['a', 'b', 'c'].map(versionIn)).toEqual([2, 1, 2]);
  });

  it('adds a context while it converts files to envelopes, and gives each decryption its own id', async () => {
    const { answers } = shell.broker;
    const ids: string[] = [];
    const contexts: Record<string, unknown> = {};
    for (const method of ['Decrypt', 'GenerateDataKey']) {
      const answer = answers.get(method)!;
      answers.set(method, (request, call) => {
        if (method === 'Decrypt') ids.push(Buffer.from(request.requestId as Buffer).toString('hex'));
        contexts[method] = request.encryptionContext;
        return { ...answer(request, call), encryptionContextBound: true };
      });
    }
    answers.set('ReEncrypt', ({ discard }) => {
      if (discard) return { log: LOG, encryptionContextBound: true };
      throw refusal('REQUEST_INVALID', 'no', 'too long', { max_message_bytes: '1' });
    });
    const line =
      're-encrypt one two --add-context --encryption-context customer=acme --request-id 0123456789abcdef --as payments';
    for (const content of ['first', 'changed']) {
      for (const name of ['one', 'two']) await encrypt('app/box', name, Buffer.from(content));
      expect(await shell.run(line.split(' '))).toMatchObject({
        code: 0,
        out: expect.stringMatching(/^2 re-/),
      });
    }
    expect(new Set(ids).size).toBe(4);
    expect(contexts).toEqual({ Decrypt: {}, GenerateDataKey: { customer: 'acme' } });
    expect((await shell.run(['decrypt', 'app/box', 'two', '--as', 'payments'])).out).toBe('changed');
  });

  it.each([false, true])(
    'discards a raw file that becomes an envelope, and only warns if that is refused: %s',
    async (isRefused) => {
      const { answers } = shell.broker;
      const discards: unknown[] = [];
      answers.set('Decrypt', () => ({ plaintext: Buffer.from('card'), version: 1, log: LOG }));
      answers.set('ReEncrypt', ({ discard, raw }) => {
        if (!discard) throw refusal('REQUEST_INVALID', 'no', 'too long', { max_message_bytes: '1' });
        discards.push(raw);
        if (isRefused) throw refusal('POLICY_DENIED', 'no', 'denied');
        return { version: 1, log: LOG };
      });
      writeFileSync(shell.path('raw'), Buffer.alloc(64));
      const line = 're-encrypt raw --raw --key app/box --key-version 1 --as payments';
      const { code, err } = await shell.run(line.split(' '));
      expect(discards).toMatchObject([{ version: 1 }]);
      expect([code, err.includes('--accept-reads')]).toEqual([0, isRefused]);
      expect(readFileSync(shell.path('raw'), 'latin1')).toMatch(/^lastmile-envelope/);
    },
  );

  it('re-encrypts the target of a symbolic link', async () => {
    await encrypt('app/box', 'real', Buffer.from('x'));
    symlinkSync(shell.path('real'), shell.path('link'));
    active = 2;
    expect(await shell.run(['re-encrypt', 'link', '--as', 'payments'])).toMatchObject({ code: 0 });
    expect(versionIn('real')).toBe(2);
  });

  it('names and counts the symbolic links that lead out of the given paths', async () => {
    for (const name of ['tree', 'volume']) mkdirSync(shell.path(name));
    for (const name of ['tree/new', 'volume/old']) await encrypt('app/box', name, Buffer.from('x'));
    symlinkSync('../volume', shell.path('tree/2025'));
    symlinkSync('new', shell.path('tree/latest'));
    execFileSync('mkfifo', [shell.path('tree/pipe')]);
    active = 2;
    const first = await shell.run(['re-encrypt', 'tree', '--as', 'payments']);
    expect(first).toMatchObject({ code: 5, out: expect.stringMatching(/^1 .* 1 ignored, 1 skipped/) });
    expect(first.err).toContain('tree/2025: skipped');
    const again = await shell.run(['re-encrypt', 'tree', 'tree/2025', 'tree/latest', '--as', 'payments']);
    expect(again).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^1 re-encrypted, 1 already up to date/),
    });
    expect(versionIn('volume/old')).toBe(2);
  });

  it('fails on a file with several hard links and leaves it unchanged', async () => {
    await encrypt('app/box', 'first', Buffer.from('x'));
    linkSync(shell.path('first'), shell.path('second'));
    active = 2;
    const run = await shell.run(['re-encrypt', 'first', '--as', 'payments']);
    expect(run).toMatchObject({ code: 1, err: expect.stringContaining('2 hard links') });
    expect([versionIn('first'), statSync(shell.path('first')).nlink]).toEqual([1, 2]);
  });

  it.each([
    ['small', 100],
    ['large', 200_000],
  ])(
    'fails without overwriting a %s ciphertext file if another process replaces the file during re-encryption',
    async (name, size) => {
      await encrypt('app/box', name, randomBytes(size));
      await encrypt('app/box', `${name} newer`, Buffer.alloc(size, 'newer'));
      const newer = readFileSync(shell.path(`${name} newer`));
      active = 2;
      const move = shell.broker.answers.get('ReEncrypt')!;
      shell.broker.answers.set('ReEncrypt', (request, call) => {
        renameSync(shell.path(`${name} newer`), shell.path(name));
        return move(request, call);
      });
      const run = await shell.run(['re-encrypt', name, '--as', 'payments']);
      expect([run.code, run.err]).toEqual([
        1,
        expect.stringContaining('another process modified or moved it'),
      ]);
      expect(readFileSync(shell.path(name)).equals(newer)).toBe(true);
      expect(readdirSync(shell.cwd).filter((one) => one.startsWith('.lastmile-'))).toEqual([]);
    },
  );

  it('sends no request if the file cannot be rewritten, because the broker would count its ciphertext as re-encrypted', async () => {
    // A path of maximum length leaves no room for a temporary file beside it, even for root.
    let directory = shell.path('deep');
    while (directory.length < 4080)
      directory = join(directory, 'd'.repeat(Math.min(200, 4085 - directory.length)));
    mkdirSync(directory, { recursive: true });
    const file = join(directory, 'k');
    writeFileSync(file, seal('app/box', 1, Buffer.from('x')));
    active = 2;
    let asked = 0;
    shell.broker.answers.set('ReEncrypt', () => {
      asked++;
      throw refusal('INTERNAL', 'no', 'not to be asked');
    });
    const run = await shell.run(['re-encrypt', file, '--as', 'payments']);
    expect([run.code, asked]).toEqual([1, 0]);
    expect(run.err).toContain('ENAMETOOLONG');
    expect(parseCiphertext(readFileSync(file))?.version).toBe(1);
  });

  it('fails and leaves the ciphertext file at its old key version if the file is renamed during re-encryption', async () => {
    await encrypt('app/box', 'here', Buffer.from('x'));
    active = 2;
    const move = shell.broker.answers.get('ReEncrypt')!;
    shell.broker.answers.set('ReEncrypt', (request, call) => {
      renameSync(shell.path('here'), shell.path('there'));
      return move(request, call);
    });
    const run = await shell.run(['re-encrypt', 'here', '--as', 'payments']);
    expect([run.code, run.err]).toEqual([1, expect.stringContaining('modified or moved it')]);
    expect(versionIn('there')).toBe(1);
  });

  it('handles a wrapped key that changes length, as with a larger RSA modulus', async () => {
    const large = randomBytes(200_000);
    await encrypt('app/box', 'large', large);
    active = 2;
    const move = shell.broker.answers.get('ReEncrypt')!;
    for (const more of [40, -40]) {
      const before = readFileSync(shell.path('large')).length;
      shell.broker.answers.set('ReEncrypt', (request, call) => {
        const { ciphertext, ...answer } = move(request, call) as { ciphertext: Buffer };
        const longer =
          more > 0 ? Buffer.concat([ciphertext, Buffer.alloc(more)]) : ciphertext.subarray(0, more);
        return { ...answer, ciphertext: longer };
      });
      expect(await shell.run(['re-encrypt', 'large', '--as', 'payments'])).toMatchObject({ code: 0 });
      expect(readFileSync(shell.path('large')).length).toBe(before + more);
      active++;
    }
    shell.broker.answers.set('ReEncrypt', move);
    expect(await shell.run(['re-encrypt', 'large', '--as', 'payments'])).toMatchObject({ code: 0 });
    const opened = ['decrypt', 'app/box', 'large', '--as', 'payments', '--out', 'opened'];
    expect(await shell.run(opened)).toMatchObject({ code: 0 });
    expect(readFileSync(shell.path('opened')).equals(large)).toBe(true);
  });

  it('skips deleted files and temporary files of other runs, and handles long names', async () => {
    mkdirSync(shell.path('busy'));
    const long = 'n'.repeat(255);
    for (const name of ['a', 'b', long, '.lastmile-0123456789ab'])
      await encrypt('app/box', `busy/${name}`, Buffer.from(name));
    active = 2;
    const { answers } = shell.broker;
    const list = answers.get('ListKeys')!;
    answers.set('ListKeys', (request, call) => {
      rmSync(shell.path('busy/b'));
      return list(request, call);
    });
    const run = await shell.run(['re-encrypt', 'busy', '--as', 'payments', '--json']);
    expect([run.code, JSON.parse(run.out)]).toEqual([
      0,
      { reEncrypted: 2, upToDate: 0, others: 0, failed: 0, skipped: 1 },
    ]);
    expect(versionIn('busy/.lastmile-0123456789ab')).toBe(1);
  });
});

describe('re-encrypt --new-data-key', () => {
  const LARGE = Buffer.alloc(200_000, 'a secret');
  const replace = (line: string) => shell.run(`re-encrypt ${line} --new-data-key --as payments`.split(' '));
  /** A damaged file leaves the run incomplete. */
  const interrupted = (line: string) => {
    writeFileSync(shell.path('damaged'), 'lastmile-envelope-v4\n');
    return replace(`damaged ${line}`);
  };
  const read = (name: string) => readFileSync(shell.path(name));
  const temporaries = () => readdirSync(shell.cwd).filter((one) => one.startsWith('.lastmile-'));
  let discarded: Buffer[];
  let onDiscard: () => void;
  beforeEach(() => {
    discarded = [];
    onDiscard = () => undefined;
    const move = shell.broker.answers.get('ReEncrypt')!;
    shell.broker.answers.set('ReEncrypt', (request, call) => {
      if (!request.discard) return move(request, call);
      onDiscard();
      discarded.push(Buffer.from(request.ciphertext as Buffer));
      return { version: 1, log: LOG };
    });
  });

  it('replaces the frames of an up-to-date envelope, keeps its mode, and writes no plaintext', async () => {
    await encrypt('app/box', 'kept', LARGE);
    chmodSync(shell.path('kept'), 0o640);
    const before = read('kept');
    let staged: Buffer[] = [];
    onDiscard = () => {
      staged = temporaries().map(read);
    };
    expect(await replace('kept')).toMatchObject({ code: 0, out: expect.stringMatching(/^1 re-/), err: '' });
    expect(staged.map((one) => one.equals(read('kept')))).toEqual([true]);
    expect(read('kept').includes(before.subarray(-32))).toBe(false);
    expect(discarded).toEqual([before.subarray(25, 25 + before.readUInt32BE(21))]);
    expect(statSync(shell.path('kept')).mode & 0o777).toBe(0o640);
    expect((await shell.run(['decrypt', 'app/box', 'kept', '--as', 'payments'])).out).toBe(String(LARGE));
  });

  it.each([
    ['is damaged', (path: string) => writeFileSync(path, readFileSync(path).subarray(0, -1))],
    ['2 hard links', (path: string) => linkSync(path, `${path}.link`)],
    ['maxDecryptions', (path: string) => writeFileSync(path, readFileSync(path).with(31, 3))],
  ])('keeps the file and its count if the error is "%s"', async (message, spoil) => {
    const name = message.replaceAll(' ', '-');
    await encrypt('app/box', name, LARGE);
    spoil(shell.path(name));
    const before = read(name);
    expect(await replace(name)).toMatchObject({ code: 1, err: expect.stringContaining(message) });
    expect([read(name).equals(before), discarded, temporaries()]).toEqual([true, [], []]);
  });

  it('converts to version 4 even if the progress file lists the version 2 of an earlier run', async () => {
    await encrypt('app/box', 'twice', LARGE);
    await interrupted('twice --progress-file runs');
    const line = 'twice --progress-file runs --envelope-version 4';
    expect((await interrupted(line)).out).toMatch(/^1 re-encrypted/);
    expect((await interrupted(line)).out).toMatch(/^0 re-encrypted, 1 already/);
    expect(await shell.run('re-encrypt twice --envelope-version 4 --as payments'.split(' '))).toMatchObject({
      code: 2,
    });
  });

  it('writes no version 3 if the key was RSA when it was looked up, but is AES now', async () => {
    await encrypt('app/box', 'switched', LARGE);
    const versions = [{ version: 1, state: 'active', jwks: ['{"kty":"RSA","n":"AQAB"}'] }];
    shell.answers('WatchKeys', { cursor: 'c', keys: [{ key: 'app/box', versions }] });
    expect(await replace('switched')).toMatchObject({
      code: 1,
      err: expect.stringContaining('from RSA to AES'),
    });
    expect(discarded).toEqual([]);
  });

  it('without it, a rewrap from RSA to AES fails, and keeps the file', async () => {
    const none = Buffer.alloc(0);
    const wrapped = joinCiphertext(ciphertextHeader('RSA-OAEP-256', 'app/box', 1), none, Buffer.alloc(48));
    const before = Buffer.concat(
      sealInMemory({ envelopeVersion: 3, plaintext: Buffer.alloc(32), wrapped }, none, none),
    );
    writeFileSync(shell.path('rsa'), before);
    active = 2;
    expect(await shell.run(['re-encrypt', 'rsa', '--as', 'payments'])).toMatchObject({
      code: 1,
      err: expect.stringContaining('`lastmile re-encrypt rsa --as payments --new-data-key`'),
    });
    expect(read('rsa')).toEqual(before);
  });

  it("keeps another process's change", async () => {
    await encrypt('app/box', 'raced', LARGE);
    onDiscard = () => writeFileSync(shell.path('raced'), 'newer');
    expect(await replace('raced')).toMatchObject({
      code: 1,
      err: expect.stringContaining('modified or moved'),
    });
    expect(String(read('raced'))).toBe('newer');
  });

  it('resumes from the progress file, but does not take a rewrapped file for a finished one', async () => {
    for (const name of ['done', 'moved', 'left']) await encrypt('app/box', name, LARGE);
    active = 2;
    await interrupted('done --progress-file progress');
    await shell.run(['re-encrypt', 'moved', '--as', 'payments']);
    const done = read('done');
    const line = 'done moved left --progress-file progress';
    expect((await interrupted(line)).out).toMatch(/^2 re-encrypted, 1 already/);
    expect(read('done').equals(done)).toBe(true);
    active = 3;
    expect((await replace(line)).out).toMatch(/^3 re-encrypted/);
    expect(await replace('left --progress-file done')).toMatchObject({ code: 2 });
  });

  it('skips nothing for the progress file of a complete run', async () => {
    await encrypt('app/box', 'again', LARGE);
    for (const _incident of [1, 2]) {
      expect((await replace('again --progress-file finished')).out).toMatch(/^1 re-encrypted/);
      expect(existsSync(shell.path('finished'))).toBe(false);
    }
  });

  it('skips nothing for the progress file of a run that was abandoned over a week ago', async () => {
    await encrypt('app/box', 'abandoned', LARGE);
    const line = 'abandoned --progress-file stale';
    const resumeAfter = async (days: number) => {
      const written = new Date(Date.now() - days * 86_400_000);
      utimesSync(shell.path('stale'), written, written);
      return (await interrupted(line)).out;
    };
    await interrupted(line);
    expect(await resumeAfter(6)).toMatch(/^0 re-encrypted, 1 already/);
    expect(await resumeAfter(8)).toMatch(/^1 re-encrypted/);
    expect(await resumeAfter(0)).toMatch(/^0 re-encrypted, 1 already/);
  });

  it('without it, a refused data key keeps its file, and the command to run is printed once', async () => {
    for (const name of ['-w1', 'w 2']) await encrypt('app/box', `./${name}`, LARGE);
    await encrypt('app/box', 'direct', Buffer.from('note'));
    const before = read('w 2');
    active = 2;
    const move = shell.broker.answers.get('ReEncrypt')!;
    shell.broker.answers.set('ReEncrypt', (request, call) => {
      if (request.dataKey) throw refusal('KEY_UNUSABLE', 'no', 'exposed', { cause: 'data-key-exposed' });
      return move(request, call);
    });
    const { code, err } = await shell.run(['re-encrypt', '--as', 'payments', '--', '-w1', 'w 2', 'direct']);
    expect([code, versionIn('direct'), read('w 2').equals(before), temporaries()]).toEqual([1, 2, true, []]);
    expect(err.match(/`lastmile .*`/g)).toEqual([
      "`lastmile re-encrypt --as payments --new-data-key -- -w1 'w 2' direct`",
    ]);
  });

  it('without it, asks the broker before it calls envelopes up to date after a theft', async () => {
    active = 2;
    mkdirSync(shell.path('rewrapped'));
    await encrypt('app/box', 'rewrapped/0', LARGE);
    for (let i = 1; i < 50; i++) writeFileSync(shell.path(`rewrapped/${i}`), read('rewrapped/0'));
    const versions = [{ version: 1, state: 'compromised' }];
    shell.answers('WatchKeys', { cursor: 'c', keys: [{ key: 'app/box', versions }] });
    const move = shell.broker.answers.get('ReEncrypt')!;
    let isExposed = true;
    let rewraps = 0;
    shell.broker.answers.set('ReEncrypt', (request, call) => {
      if (isExposed) throw refusal('KEY_UNUSABLE', 'no', 'exposed', { cause: 'data-key-exposed' });
      rewraps++;
      return move(request, call);
    });
    const line = ['re-encrypt', 'rewrapped', '--as', 'payments'];
    expect(await shell.run(line)).toMatchObject({ code: 1, out: expect.stringContaining(' 0 already') });
    isExposed = false;
    expect(await shell.run(line)).toMatchObject({ code: 0, out: expect.stringContaining('50 already') });
    expect(rewraps).toBeLessThanOrEqual(16);
  });

  it.each([
    [32, 1],
    [31, 0],
  ])(
    'a direct ciphertext of %d bytes from a compromised version prints %d warnings about data keys',
    async (bytes, warnings) => {
      await encrypt('app/box', `direct-${bytes}`, Buffer.alloc(bytes, 1));
      active = 2;
      const versions = [{ version: 1, state: 'compromised-decrypts' }];
      shell.answers('WatchKeys', { cursor: 'c', keys: [{ key: 'app/box', versions }] });
      const { code, err } = await shell.run([
        're-encrypt',
        `direct-${bytes}`,
        '--new-data-key',
        '--as',
        'payments',
      ]);
      expect([code, err.split("a program's data key").length - 1]).toEqual([0, warnings]);
    },
  );
});
