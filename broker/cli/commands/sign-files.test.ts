import { execSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, expect, it, vi } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../test/fakes/network/fake-broker.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
mkdirSync(cli.path('sub'));
const SIGNED = { signature: Buffer.alloc(64), version: 1, log: { leafIndex: 1 } };
const sign = vi.fn(() => SIGNED);
cli.broker.answers.set('Sign', sign);

const shell = (script) => execSync(script, { cwd: cli.cwd });
const signFiles = (words) =>
  cli.run(`sign-files k --as payments --algorithm ES256 --key-version 1 ${words}`.split(' '));

beforeEach(() => {
  sign.mockReset();
  shell('rm -rf a* b* out');
  for (const name of ['a', 'b', 'sub/a']) writeFileSync(cli.path(name), name);
});

function signList(names: string[], flags = '', algorithm = 'sha256') {
  writeFileSync(cli.path('SUMS'), names.map((name) => `${hash(algorithm, name)}  ${name}\n`).join(''));
  return cli.run(
    `sign-files k --as payments --algorithm ES256 --key-version 1 --list SUMS ${flags}`.trim().split(' '),
  );
}
const CHANGED = { code: 4, err: expect.stringContaining('`b` has changed') };

it.each([[['a', 'b']], [['b']]])('signs none of %j if one differs from the list', async (names) => {
  writeFileSync(cli.path('b'), 'other');
  expect(await signList(names)).toMatchObject(CHANGED);
  expect(sign).not.toHaveBeenCalled();
});

it('does not sign a file that changes while an earlier one is signed', async () => {
  sign.mockImplementation(() => {
    writeFileSync(cli.path('b'), 'other');
    return SIGNED;
  });
  expect(await signList(['a', 'b'])).toMatchObject(CHANGED);
  expect(sign).toHaveBeenCalledOnce();
});

it.each([1, 3 << 20])(
  'notices a new last byte in a file of %i bytes that keeps its size and time',
  async (size) => {
    const content = Buffer.alloc(size);
    writeFileSync(cli.path('b'), content);
    const { atime, mtime } = statSync(cli.path('b'));
    sign.mockImplementation(() => {
      writeFileSync(cli.path('b'), content.fill(1, size - 1));
      utimesSync(cli.path('b'), atime, mtime);
      return SIGNED;
    });
    expect(await signFiles('a b')).toMatchObject(CHANGED);
    expect(sign).toHaveBeenCalledOnce();
  },
);

it('keeps a file that appears under the name of a signature while it is made', async () => {
  sign.mockImplementation(() => {
    writeFileSync(cli.path('a.sig'), 'other');
    return SIGNED;
  });
  expect(await signFiles('a')).toMatchObject({ code: 2, err: expect.stringContaining('not a signature') });
});

const MANY = Array.from({ length: 70 }, (_, at) => `a${at}`);
const nameOf = ({ digest }) => MANY.find((name) => hash('sha256', name, 'buffer').equals(digest));

function signMany() {
  for (const name of MANY) writeFileSync(cli.path(name), name);
  return signList(MANY);
}

it("requests a long list's signatures together, and gives each file its own", async () => {
  const together = Promise.withResolvers();
  sign.mockImplementation(async (request) => {
    if (nameOf(request) === 'a31') together.resolve();
    if (nameOf(request) === 'a16') await together.promise;
    return { ...SIGNED, signature: Buffer.concat([request.digest, request.digest]) };
  });
  const { code, out } = await signMany();
  expect(code).toBe(0);
  expect(sign).toHaveBeenCalledTimes(MANY.length);
  expect(out.match(/^a\d+/gm)).toEqual(MANY);
  for (const name of MANY) {
    expect(readFileSync(cli.path(`${name}.sig`), 'hex')).toBe(hash('sha256', name).repeat(2));
  }
});

it('repeats a request that failed beside others alone, with its idempotency key', async () => {
  const attempts = [];
  sign.mockImplementation((request) => {
    if (nameOf(request) === 'a20' && attempts.push(request) === 1) throw refusal('DENIED', 'no');
    return SIGNED;
  });
  expect(await signMany()).toMatchObject({ code: 0 });
  expect(attempts[1].requestId).toEqual(attempts[0].requestId);
  expect(MANY.filter((name) => !existsSync(cli.path(`${name}.sig`)))).toEqual([]);
});

it('names exactly the unsigned files if a limit runs out within a batch', async () => {
  sign.mockImplementation(() => {
    if (sign.mock.calls.length > 40) throw refusal('RATE_LIMITED', 'used up');
    return SIGNED;
  });
  const { err } = await signMany();
  const unsigned = MANY.filter((name) => !existsSync(cli.path(`${name}.sig`)));
  expect(err).toContain('with 40 of 70 files signed');
  expect(err.match(/(?<=^not signed: ).*/gm)).toEqual(unsigned);
  expect(unsigned).toHaveLength(30);
});

const KEPT = { ...SIGNED, manifestKept: true };
const sentLists = () => sign.mock.calls.map(([{ manifest }]) => (manifest.length === 32 ? 'digest' : 'list'));

it.each([
  ['once to a broker that keeps it', KEPT, ['list', 'digest', 'digest']],
  ['each time to a broker that does not keep it', SIGNED, ['list', 'list', 'list']],
])('sends the list %s', async (_when, response, sent) => {
  sign.mockReturnValue(response);
  expect(await signList(['a', 'b', 'sub/a'])).toMatchObject({ code: 0 });
  expect(sentLists()).toEqual(sent);
});

it('repeats a request with the list if the broker has lost it', async () => {
  sign.mockReturnValue(KEPT).mockReturnValueOnce(KEPT);
  sign.mockImplementationOnce(() => {
    throw refusal('REQUEST_INVALID', 'no');
  });
  expect(await signList(['a', 'b', 'sub/a'])).toMatchObject({ code: 0 });
  expect(sentLists()).toEqual(['list', 'digest', 'list', 'digest']);
  const [[first], [named], [repeated]] = sign.mock.calls;
  expect(named.manifest).toEqual(hash('sha256', first.manifest, 'buffer'));
  expect(repeated.requestId).toEqual(named.requestId);
});

it.each([
  ['would overwrite `a.sig`', ['a', 'a.sig'], '', 'sha256'],
  ['would overwrite that of `a`', ['a', 'sub/a'], '--out-dir out', 'sha256'],
  ['`b` is not in the list', ['a'], 'b', 'sha256'],
  ['by its sha512 digest', ['a'], '', 'sha512'],
])('signs nothing and reports: %s', async (message, names, flags, algorithm) => {
  if (names.includes('a.sig')) writeFileSync(cli.path('a.sig'), 'a.sig');
  expect((await signList(names, flags, algorithm)).err).toContain(message);
  expect(sign).not.toHaveBeenCalled();
});

it.each([
  ['echo other > b.sig', 'a b b.sig', '`b.sig`, which is not a signature'],
  ['printf %064d 0 > b.sig', 'a b', '`b.sig`, which is not a signature'],
  ['echo {} > b.proof', 'a b --proof', '`b.proof`, which is not a proof'],
  ['ln -s absent b.sig', 'a b', 'a symbolic link'],
  ['mkfifo b.sig', 'a b', 'not a regular file'],
  ['ln -sf /dev/null b', 'a b', 'a pipe or a device'],
  ['touch b.sig; ln -s . out', 'b b.sig --out-dir out', 'would overwrite `b.sig`'],
  ['rm b; mkfifo b', 'a b', 'a pipe or a device'],
])('signs nothing after `%s`, given %s', async (script, words, message) => {
  shell(script);
  expect(await signFiles(words)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
  expect(sign).not.toHaveBeenCalled();
});

it.each([
  ['true', 'sub/../a', 'cannot be absolute or contain'],
  ['ln -s a alias', 'alias', 'refuse `alias` in a whole release'],
])('warns of what the gate will refuse after `%s`, given %s', async (script, words, warning) => {
  shell(script);
  sign.mockImplementation(() => {
    throw new Error('no signature');
  });
  expect((await signFiles(`${words} --proof`)).err).toContain(warning);
  expect(sign).toHaveBeenCalled();
});

/** Lists `names` beside `a`, each with the content of `sub/a`, and stops at the first signature. */
async function warningsOfList(names: string[], own = '') {
  const lines = names.map((name) => `${hash('sha256', 'sub/a')}  ${name}\r\n`);
  writeFileSync(cli.path('SUMS'), `${hash('sha256', 'a')}  a\r\n${lines.join('')}`);
  sign.mockImplementation(() => {
    throw new Error('no signature');
  });
  const { err } = await signFiles(`--list SUMS --proof ${own}`.trim());
  expect(sign).toHaveBeenCalled();
  return err.split('\n').filter((line) => line.includes('--release'));
}

it.each([
  ['sub\\a', ''],
  ['.\\sub\\a', ''],
  ['D:\\build\\sub\\a', ''],
  ['\\\\server\\share\\sub\\a', ''],
  ['sub\\a', 'a'],
  ['elsewhere\\c', 'a'],
  ['..\\c', 'a'],
  ['D:\\build\\c', 'a'],
  ['D:/build/c', 'a'],
])('warns of the Windows path %s, and still signs, given the files "%s"', async (name, own) => {
  expect(await warningsOfList([name], own)).toEqual([expect.stringContaining('it is a Windows path')]);
});

it('gives one warning for all paths that have the same problem', async () => {
  expect(await warningsOfList(['x\\1', 'x\\2', 'x\\3', '/x'], 'a')).toEqual([
    expect.stringContaining('`x\\1` and 2 more'),
    expect.stringContaining('`/x` in a whole release'),
  ]);
});

it.each(['', 'a'])(
  'does not warn of a backslash that is part of a name, given the files "%s"',
  async (own) => {
    writeFileSync(cli.path('b\\x2dc.mount'), 'sub/a');
    expect(await warningsOfList(['b\\x2dc.mount', 'sub/a'], own)).toEqual([]);
  },
);

it.each(['binary', 'hex', 'base64', 'base64url'])(
  'reports that it replaces its own %s output',
  async (name) => {
    await signFiles(`a --encoding ${name}`);
    const err = expect.stringMatching(/not signing `a.sig`.*replaced `a.sig`, an earlier signature/s);
    expect(await signFiles('a a.sig')).toMatchObject({ code: 0, err });
  },
);

it('skips no file with --out-dir', async () => {
  shell('echo other > a.sig');
  expect((await signFiles('a a.sig --out-dir out')).out).toContain('out/a.sig.sig');
});
