// @module-tag heavy

import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { armor, Decrypter, generateIdentity, identityToRecipient } from 'age-encryption';
import * as fc from 'fast-check';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { parse } from 'yaml';
import { custodyOf } from '../../../../hsm-adapters/supervisor/pin-custody.ts';
import { typeIn } from '../../../../test/fakes/commands/terminal.ts';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import { expectAlarm } from '../../../../test/fakes/monitoring/alarms.ts';
import { runsOf } from '../../../../test/fakes/runner/property-runs.ts';
import { warningsOf } from '../../../common/alarms/alarm.ts';
import { readSealedFile } from '../../../keys/tokens/sealed-file.ts';
import { backUpSealedPins, restoreSealedPins } from '../../../server/backup/sealed-pins.ts';
import { sealedPinAlarms } from '../../../server/status/sealed-pins.ts';
import { generatePin } from './pin-format.ts';
import { custodianOf, parseShare, recoverPin, splitPin } from './shares.ts';

const identities = await Promise.all([0, 1, 2].map(() => generateIdentity()));
const keys = await Promise.all(identities.map(identityToRecipient));
const CUSTODIANS = keys.map((key, i) => `--custodian c${i}=${key}`).join(' ');
let directory: string;
let shares: string[];

const at = (name) => `${directory}/${name}`;
const run = (line, input = '') => typeIn(directory, line.split(' '), input);
const give = (share) => run('pin unseal --token a --config lastmile.yaml', share);

async function seal(out, pin = 'secret PIN', threshold = 2) {
  expect(await run(`pin seal --threshold ${threshold} ${CUSTODIANS} --out ${out}`, pin)).toMatchObject({
    code: 0,
  });
  return await Promise.all(
    identities.map((identity, i) => {
      const decrypter = new Decrypter();
      decrypter.addIdentity(identity);
      return decrypter.decrypt(armor.decode(readFileSync(at(`${out}/c${i}.age`), 'utf8')), 'text');
    }),
  );
}

function configure(pin = {}, more = {}) {
  const token = {
    name: 'a',
    module: '/m.so',
    label: 'a',
    pin: { file: 'run/a', sealed: 'one/pin.sealed', ...pin },
    ...more,
  };
  writeFileSync(at('lastmile.yaml'), JSON.stringify({ ...parse(SMALLEST_CONFIG), tokens: [token] }));
}

beforeEach(async () => {
  directory = mkdtempSync('/dev/shm/lastmile-');
  shares = await seal('one');
  configure();
});
afterEach(() => rmSync(directory, { recursive: true }));

it('writes the PIN file with mode 0400 once two custodians have submitted their shares, and deletes the shares', async () => {
  expect((await give(shares[0])).out).toContain('is sealed: 1 of 2');
  expect(existsSync(at('run/a'))).toBe(false);
  expect((await give(`\ufeff\r\n\r\n ${shares[2]!.trim()}\r\n\r\n`)).out).toContain('is unsealed');
  expect((await give(shares[1])).out).toContain('(c0, c2)');
  expect(readFileSync(at('run/a'), 'utf8')).toBe('secret PIN');
  expect(statSync(at('run/a')).mode & 0o777).toBe(0o400);
  expect(readdirSync(at('run')).sort()).toEqual(['a', 'a.custody']);
});

it.each([
  ['run/a', 'secret PIN'],
  ['run/a.custody', 'other content'],
])(
  'replaces a symbolic link at %s, and does not write to its target, which could be on a disk',
  async (file, content) => {
    mkdirSync(at('run'), { mode: 0o700 });
    writeFileSync(at('target'), content, { mode: 0o600 });
    symlinkSync(at('target'), at(file));
    const { ino, mtimeMs } = statSync(at('target'));
    await give(shares[0]);
    expect((await give(shares[1])).out).toContain('is unsealed');
    expect(statSync(at('target'))).toMatchObject({ ino, mtimeMs });
    expect(readFileSync(at('target'), 'utf8')).toBe(content);
    expect(lstatSync(at(file)).isFile()).toBe(true);
  },
);

it('--abandon discards the shares given so far, and leaves an unsealed PIN alone', async () => {
  const abandon = () => run('pin unseal --token a --config lastmile.yaml --abandon');
  expect((await abandon()).out).toContain('none');
  await give(shares[0]);
  expect((await abandon()).out).toContain(': c0.');
  expect((await give(shares[1])).out).toContain('is sealed: 1 of 2');
  await give(shares[0]);
  expect((await abandon()).code).toBe(0);
  expect(readdirSync(at('run')).sort()).toEqual(['a', 'a.custody']);
});

it.each([
  ['run/a', 'pin', /next login: the custodians/],
  ['one/pin.sealed', 'pin', /next login: the sealed PIN .* is missing/],
  ['one/pin.sealed', 'nextPin', /next_pin: the sealed PIN .* is missing/],
])('warns once %s of `%s` is deleted', async (file, source, warning) => {
  for (const share of shares) await give(share);
  const token = { name: 'a', [source]: { kind: 'file', path: at('run/a'), sealed: at('one/pin.sealed') } };
  expect(warningsOf(sealedPinAlarms(token))).toEqual([]);
  rmSync(at(file));
  expect(warningsOf(sealedPinAlarms(token))).toEqual([expect.stringMatching(warning)]);
  if (source === 'pin') await expectAlarm('pin-sealed', sealedPinAlarms(token));
  else await expectAlarm('pin-next-sealed-file-missing', sealedPinAlarms(token));
});

it('custodians who give their shares at the same time unseal the PIN', async () => {
  expect(await Promise.all(shares.map(give))).toMatchObject(shares.map(() => ({ code: 0 })));
  expect(readdirSync(at('run')).sort()).toEqual(['a', 'a.custody']);
});

it.each([
  ['duplicate', () => shares[0], 'already given'],
  ['damaged', () => shares[1]!.replace(/:.{16}/, `:${'0'.repeat(16)}`), 'does not match'],
  ['foreign', async () => (await seal('two'))[1], 'does not match'],
  ['truncated', () => shares[1]!.slice(0, -3), 'one complete share'],
  ['still encrypted', () => readFileSync(at('one/c1.age'), 'utf8'), 'still encrypted'],
])(
  'rejects a %s share of the PIN without writing the PIN file or discarding the share submitted earlier',
  async (_, bad, message) => {
    await give(shares[0]);
    expect((await give(await bad())).err).toContain(message);
    expect(readdirSync(at('run'))).toEqual(['a.share-c0']);
  },
);

it("discards a custodian's share of the PIN if it was submitted more than an hour ago", async () => {
  await give(shares[0]);
  utimesSync(at('run/a.share-c0'), 0, Date.now() / 1000 - 3601);
  expect((await give(shares[1])).err).toContain('discarded');
  expect(readdirSync(at('run'))).toEqual(['a.share-c1']);
});

it("editing the encrypted PIN file to require fewer custodians' shares does not unlock the PIN", async () => {
  shares = await seal('two', 'secret PIN', 3);
  writeFileSync(
    at('one/pin.sealed'),
    JSON.stringify({ ...(await readSealedFile(at('two/pin.sealed'))), threshold: 2 }),
  );
  await give(shares[0]);
  expect((await give(shares[1])).err).toContain('is damaged');
  expect(readdirSync(at('run'))).toEqual([]);
});

it('a PIN file recovered from an earlier set of custody shares is not treated as current, and new shares do not overwrite it', async () => {
  for (const share of shares) await give(share);
  shares = await seal('two', 'new PIN');
  configure({ sealed: 'two/pin.sealed' });
  expect(custodyOf({ kind: 'file', path: at('run/a'), sealed: at('two/pin.sealed') })).toBeUndefined();
  await give(shares[0]);
  expect((await give(shares[1])).err).toContain('holds another PIN');
  rmSync(at('run/a'));
  for (const share of shares) await give(share);
  expect(readFileSync(at('run/a'), 'utf8')).toBe('new PIN');
});

it.each([
  ['a target outside tmpfs', { file: '/proc/lastmile/a' }, {}, 'not on tmpfs'],
  ['a sealed PIN without `file`', { file: undefined, credential: 'a' }, {}, 'needs a separate `file`'],
  ['a `next_pin` with the same target', {}, { next_pin: { file: 'run/a', sealed: 'b' } }, 'shares a file'],
  ["a PIN that lacks CloudHSM's user name", {}, { profile: 'cloudhsm' }, 'name:password'],
])('`pin unseal` refuses %s', async (_, pin, more, message) => {
  configure(pin, more);
  await give(shares[0]);
  expect((await give(shares[1])).err).toContain(message);
  expect(existsSync(at('run/a'))).toBe(false);
});

it.each([
  ['a threshold of one', '--threshold 1 --out two', '--threshold must'],
  ['a threshold above the number of custodians', '--threshold 4 --out two', '--threshold must'],
  ['one key for two custodians', `--threshold 2 --out two --custodian d=${keys[0]}`, 'its own key'],
  ['a private key', `--threshold 2 --out two --custodian d=${identities[0]}`, 'not an age public key'],
  ['an empty PIN', '--threshold 2 --out two', 'empty'],
  ['CloudHSM without a user', '--threshold 2 --out two --generate --profile cloudhsm', '--user'],
  ['a directory with earlier shares', '--threshold 2 --out one --generate', 'not empty'],
])('`pin seal` refuses %s', async (_, flags, message) => {
  expect(await run(`pin seal ${CUSTODIANS} ${flags}`)).toMatchObject({
    code: 2,
    err: expect.stringContaining(message),
  });
  expect(existsSync(at('two'))).toBe(false);
});

it('`pin seal` refuses a PIN that is followed by other lines', async () => {
  expect((await run(`pin seal ${CUSTODIANS} --threshold 2 --out two`, 'PIN\nuser: a\n')).err).toContain(
    'several lines',
  );
});

it("a generated PIN follows the vendor's format", () => {
  expect(String(generatePin('cloudhsm', 'broker'))).toMatch(/^broker:\w{24}$/);
  expect(String(generatePin('yubihsm', '0002'))).toMatch(/^0002\w{24}$/);
  expect(generatePin('opencryptoki')).toHaveLength(8);
});

it('a backup fails if the `sealed` setting points to a plaintext PIN file instead of an encrypted one', async () => {
  writeFileSync(at('plain'), '123456');
  const config = { directory, places: [{ kind: 'sealed-pin', path: at('plain') }] };
  await expect(backUpSealedPins(config, { put: async () => undefined })).rejects.toThrow('is damaged');
});

it('random edits to a share or a sealed file never yield another share or PIN', async () => {
  const { sealed, shares } = await splitPin(Buffer.from('PIN'), 2, ['a', 'b']);
  const parsed = shares.map(parseShare);
  await fc.assert(
    fc.property(fc.nat(), fc.string({ maxLength: 2 }), async (position, insert) => {
      const edit = (text) => [...text].toSpliced(position % text.length, 1, insert).join('');
      const share = parseShare(edit(shares[0]));
      if (share && custodianOf(sealed, share)) expect(share).toEqual(parsed[0]);
      writeFileSync(at('edited'), edit(JSON.stringify(sealed)));
      const edited = await readSealedFile(at('edited')).catch(
        (error) => void expect(error.message).toContain('is damaged'),
      );
      expect([undefined, 'PIN']).toContain(edited && (await recoverPin(edited, parsed))?.toString());
    }),
    { seed: 1, numRuns: runsOf(1000) },
  );
});

it("does not count a copy of one share as another custodian's", async () => {
  await give(shares[0]);
  expect(statSync(at('run/a.share-c0')).mode & 0o777).toBe(0o400);
  writeFileSync(at('run/a.share-c2'), readFileSync(at('run/a.share-c0')));
  expect((await give(shares[1])).out).toContain('(c0, c1)');
});

it('does not recover the PIN if the custodians in the sealed file were renamed', async () => {
  writeFileSync(at('one/pin.sealed'), readFileSync(at('one/pin.sealed'), 'utf8').replace('"c0"', '"other"'));
  await give(shares[0]);
  expect((await give(shares[1])).err).toContain('is damaged');
});

it('stores no share in production if other users can write to the directory', async () => {
  writeFileSync(
    at('lastmile.yaml'),
    readFileSync(at('lastmile.yaml'), 'utf8').replace('development', 'production'),
  );
  mkdirSync(at('run'), { recursive: true });
  chmodSync(at('run'), 0o777);
  expect((await give(shares[0])).err).toContain('/run can be changed by others');
  expect(readdirSync(at('run'))).toEqual([]);
});

it.each([
  ['../d', 'must be ID=KEY'],
  ['c0', 'its own ID'],
])('`pin seal` refuses a further custodian named %s', async (id, message) => {
  const key = await identityToRecipient(await generateIdentity());
  expect(
    (await run(`pin seal ${CUSTODIANS} --custodian ${id}=${key} --threshold 2 --out two`, 'PIN')).err,
  ).toContain(message);
});

it('a restore replaces a missing sealed PIN, but never a newer one', async () => {
  const path = at('one/pin.sealed');
  const original = readFileSync(path, 'utf8');
  const config = { directory, places: [{ kind: 'sealed-pin', path }] };
  const files = {};
  mkdirSync(at('state/sealed-pins'), { recursive: true });
  await backUpSealedPins(config, {
    put: async (name, bytes) => {
      files[name] = {};
      writeFileSync(at(name), bytes);
    },
  });
  writeFileSync(path, 'newer');
  await restoreSealedPins(config, directory, { files });
  expect(readFileSync(path, 'utf8')).toBe('newer');
  rmSync(path);
  await restoreSealedPins(config, directory, { files });
  expect(readFileSync(path, 'utf8')).toBe(original);
});

it('does not seal into a directory that has other files', async () => {
  const { err } = await run(`pin seal --threshold 2 ${CUSTODIANS} --out .`, 'secret PIN');
  expect(err).toContain('is not empty');
  expect(existsSync(at('c0.age'))).toBe(false);
});

it('`pin seal --if-absent` keeps an equal seal, even after its shares were handed out', async () => {
  const repeat = (flags) => run(`pin seal --if-absent --generate --json ${flags}`);
  const before = readFileSync(at('one/pin.sealed'), 'utf8');
  rmSync(at('one/c0.age'));
  expect(JSON.parse((await repeat(`--threshold 2 ${CUSTODIANS} --out one`)).out)).toEqual({
    sealed: 'one/pin.sealed',
    shares: ['one/c1.age', 'one/c2.age'],
    threshold: 2,
    changed: false,
  });
  for (const other of [`--threshold 3 ${CUSTODIANS}`, `--threshold 2 ${CUSTODIANS.replace('c2=', 'c3=')}`]) {
    expect(await repeat(`${other} --out one`)).toMatchObject({
      code: 1,
      err: expect.stringContaining('2 of'),
    });
  }
  expect((await run(`pin seal --generate --threshold 2 ${CUSTODIANS} --out one`)).code).toBe(2);
  expect(readFileSync(at('one/pin.sealed'), 'utf8')).toBe(before);
  expect(JSON.parse((await repeat(`--threshold 2 ${CUSTODIANS} --out two`)).out).changed).toBe(true);
});
