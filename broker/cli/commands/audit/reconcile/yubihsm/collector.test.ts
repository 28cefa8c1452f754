import {
  appendFileSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { YubiHsmLog } from '../../../../../../test/fakes/modules/yubihsm-log.ts';
import { type Cursor, TokenLog } from '../../../../../incident/reconciliation/token-log.ts';
import { Collector } from './collector.ts';
import { parseEntry } from './device-log.ts';

const LEVEL_2 = '47024902530255025602570259025c025d026a02';
const [SIGN, HMAC, LIST] = [0x56, 0x53, 0x48];

let device: YubiHsmLog;
let serial: string;
let path: string;
let cursor: Cursor | undefined;

/** Each call is a new collector, as after a restart. */
function collect(otherMembers: number[] = []) {
  const read = async () => {
    const pairs = device.levels();
    const levels = new Map(
      Array.from({ length: pairs.length / 2 }, (_, i) => [pairs[2 * i], pairs[2 * i + 1]]),
    );
    return { serial, levels, ring: device.entries.map(parseEntry) };
  };
  return new Collector({
    read,
    readForceAudit: async () => device.forceAudit,
    path,
    otherMembers,
    maxSilenceSeconds: 60,
  }).collect();
}

/** Returns what the broker's parser finds since the previous call. */
async function parsed() {
  await using log = await TokenLog.open(path);
  const uses: string[] = [];
  const read = await log.read(cursor, '00012345', (ckaId, type) => uses.push(`${ckaId} ${type}`));
  cursor = read.cursor;
  expect(read.unreadableLines).toBe(0);
  return { uses, gaps: read.gaps };
}

const collected = (otherMembers?: number[]) => collect(otherMembers).then(parsed);
const signatures = (count: number) => Array(count).fill('00aa asymmetric');

function sign(count = 1, authKey = 1): void {
  for (let i = 0; i < count; i++) device.record({ command: SIGN, authKey, target: 0xaa });
}

beforeEach(async () => {
  path = join(mkdtempSync(join(tmpdir(), 'lastmile-collector-')), 'uses.log');
  serial = '00012345';
  cursor = undefined;
  device = new YubiHsmLog();
  device.setLevels(Buffer.from(`${LEVEL_2}4801`, 'hex'));
  sign();
  await collected();
});
afterEach(() => rmSync(join(path, '..'), { recursive: true }));

it('starts a private file with a gap and a heartbeat, and without the uses from before', () => {
  expect(readFileSync(path, 'utf8')).toMatch(
    /^# gap .*without an earlier position\n# heartbeat .* entry=3:\w{32}\n$/,
  );
  expect(statSync(path).mode & 0o777).toBe(0o600);
});

it.each([
  [1, 'force-audit to 00'],
  [2, 'do not use the collector'],
])('refuses force-audit %i, whether or not key uses are logged', async (level, advice) => {
  device.forceAudit = level;
  const refusal = { exitCode: 2, advice: expect.stringContaining(advice) };
  await expect(collect()).rejects.toMatchObject(refusal);
  device.reset();
  device.forceAudit = level;
  await expect(collect()).rejects.toMatchObject(refusal);
});

it('writes each successful key use once, with its type, and nothing for other entries', async () => {
  sign();
  device.record({ command: HMAC, authKey: 1, target: 0xaa });
  device.record({ command: SIGN, authKey: 1, target: 0xaa, result: 0x09 });
  device.record({ command: LIST, authKey: 1, target: 0xaa });
  device.boot();
  expect(await collected()).toEqual({ uses: ['00aa asymmetric', '00aa hmac'], gaps: [] });
  expect(await collected()).toEqual({ uses: [], gaps: [] });
});

it("drops only the other members' uses", async () => {
  for (const authKey of [0x10, 0x11, 0x12, 1]) sign(1, authKey);
  expect(await collected([0x11, 0x12])).toEqual({ uses: signatures(2), gaps: [] });
});

it('loses none of 62 entries, and reports a gap with the entries that remain of 63', async () => {
  sign(62);
  expect(await collected()).toEqual({ uses: signatures(62), gaps: [] });
  sign(63);
  const gaps = ['the device no longer holds the entries between 65 and 67'];
  expect(await collected()).toEqual({ uses: signatures(62), gaps });
  expect(await collected()).toEqual({ uses: [], gaps: [] });
});

it('follows the chain where the numbers wrap', async () => {
  device.number = 0xfffd;
  sign(5);
  expect(await collected()).toEqual({ uses: signatures(5), gaps: [] });
});

it.each([
  ['an altered entry', () => device.entries.at(-2).writeUInt16BE(0xbb, 7), 2],
  ['a removed entry', () => device.entries.splice(-2, 1), 1],
])('reports %s as a gap, and writes no line that the chain does not confirm', async (_, damage, intact) => {
  sign(3);
  damage();
  expect(await collected()).toEqual({
    uses: signatures(intact),
    gaps: [expect.stringContaining('chain is broken')],
  });
});

it('repeats no line if the device has lost the last entry that was collected', async () => {
  sign(70);
  await collected();
  device.entries.pop();
  expect(await collected()).toEqual({ uses: [], gaps: [expect.any(String)] });
});

it.each([0, 1])(
  'writes no heartbeat while a key use is logged at level %i, and a gap after a reset',
  async (level) => {
    device.reset();
    device.setLevels(Buffer.from(LEVEL_2.replace('5602', `560${level}`), 'hex'));
    const before = readFileSync(path, 'utf8');
    await expect(collect()).rejects.toMatchObject({ exitCode: 2, advice: expect.stringContaining(' 5602,') });
    expect(readFileSync(path, 'utf8')).toBe(before);
    device.setLevels(Buffer.from('5602', 'hex'));
    expect((await collected()).gaps).toEqual(['the device was reset']);
  },
);

it('writes no heartbeat while another client has freed every entry, and then a gap', async () => {
  sign();
  device.entries = [];
  await expect(collect()).rejects.toThrow('log is empty');
  sign();
  expect(await collected()).toEqual({
    uses: signatures(1),
    gaps: [expect.stringContaining('between 3 and 5')],
  });
});

it('repeats and loses no line, wherever a write is cut short', async () => {
  const start = cursor;
  sign(2);
  await collect();
  const whole = readFileSync(path);
  for (let size = start.offset; size <= whole.length; size += 7) {
    writeFileSync(path, whole);
    truncateSync(path, size);
    if (size % 2 === 0) appendFileSync(path, Buffer.alloc(100));
    cursor = start;
    expect(await collected(), `${size} bytes`).toEqual({ uses: signatures(2), gaps: [] });
  }
});

it('resumes from a rotated file', async () => {
  sign();
  await collect();
  renameSync(path, `${path}.1`);
  sign();
  expect(await collected()).toEqual({ uses: signatures(2), gaps: [] });
});

it("does not take another device's position for its own", async () => {
  const first = device;
  sign(2);
  await collected();
  serial = '00099999';
  device = new YubiHsmLog();
  device.number = 500;
  device.setLevels(Buffer.from(LEVEL_2, 'hex'));
  sign();
  await collect();
  serial = '00012345';
  device = first;
  sign();
  expect(await collected()).toEqual({ uses: signatures(1), gaps: [] });
});

it('leaves a file that is no usage log unchanged', async () => {
  writeFileSync(path, 'my notes');
  await expect(collect()).rejects.toThrow('does not end like a usage log');
  expect(readFileSync(path, 'utf8')).toBe('my notes');
});
