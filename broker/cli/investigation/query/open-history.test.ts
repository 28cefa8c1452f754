import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { makeLogSigner } from '../../../../test/fakes/audit/log-signer.ts';
import { typeIn } from '../../../../test/fakes/commands/terminal.ts';
import { FileStorage } from '../../../audit/write/file-storage.ts';
import { gapsOfBundle } from '../../commands/audit/bundle/check.ts';

const DAY = 86_400_000;
const OLD = 'example.org/log';
const NEW = 'example.org/log/restored-0123456789abcdef';
const directory = mkdtempSync(join(tmpdir(), 'lastmile-restored-'));
const fixture = new AuditLogFixture();
const began = fixture.clock.now();
const day = (number) => new Date(began + number * DAY).toISOString();
const run = (line) => typeIn(directory, line.split(' '));
const open = (name, origin) => {
  mkdirSync(join(directory, name));
  return fixture.open({
    origin,
    signer: makeLogSigner(origin),
    storage: new FileStorage(join(directory, name)),
  });
};

// The old log has one use on day 0. The restore is on day 2, and the new log has one use on day 4.
beforeAll(async () => {
  const use = draftOf('api', { version: 1, performed: 'yes' });
  const old = await open('old', OLD);
  await old.append(use);
  await old.publish();
  cpSync(join(directory, 'old'), join(directory, 'stale'), { recursive: true });
  await old.close();
  cpSync(join(directory, 'old'), join(directory, 'backup'), { recursive: true });
  writeFileSync(join(directory, 'backup/backup'), '');
  fixture.clock.jump(2 * DAY);
  const log = await open('new', NEW);
  const detail = { predecessor: { origin: OLD }, knownUntil: { time: day(0) } };
  await log.append({ kind: 'log', operation: 'log.restore', subject: 'lastmile', decision: 'allow', detail });
  fixture.clock.jump(2 * DAY);
  await log.append(use);
  await log.close();
  writeFileSync(join(directory, 'policy.yaml'), 'version: 1\nrules: []\n');
});
afterAll(() => rmSync(directory, { recursive: true }));

const WITH_ALSO = [
  'audit impact --workload spiffe://example.org/api',
  'audit query --kind key-use',
  'audit list --kind key-use --json',
  'audit query --kind key-use --all --format csv',
  'audit query --kind key-use --count',
  'audit query --users --json',
];

const REVIEWS = [
  'audit access-review --policy policy.yaml',
  'audit relint --policy policy.yaml',
  'policy simulate policy.yaml',
  'policy suggest',
];

it.each(REVIEWS)('on a restored log, `%s` needs the whole pre-restore log in --also', async (line) => {
  const review = `${line} --directory new --since ${day(1)} --also`;
  expect(await run(`${review} ./old`)).toMatchObject({ code: 0 });
  expect(await run(`${review} ./stale`)).toMatchObject({ code: 5 });
});

it.each([...WITH_ALSO, ...REVIEWS])(
  'on a restored log, `%s` exits 5 (incomplete) only if its period starts before the restore',
  async (line) => {
    const { code, err } = await run(`${line} --directory new --since ${day(1)}`);
    expect(code, err).toBe(5);
    expect(err).toContain(`predecessor log ${OLD}`);
    expect(err).toContain('--also DIR');
    expect(await run(`${line} --directory new --since ${day(3)}`)).toMatchObject({ code: 0 });
  },
);

it.each(WITH_ALSO)(
  'on a restored log, `%s` succeeds when --also supplies the whole pre-restore log',
  async (line) => {
    expect(await run(`${line} --directory new --also ./old --until ${day(4)}`)).toMatchObject({ code: 0 });
  },
);

it.each(['stale', 'backup'])(
  'after a restore, `audit query --also` counts entries from a %s copy of the old log, and reports the period that it lacks',
  async (copy) => {
    expect(await run(`audit query --kind key-use --count --directory new --also ./${copy}`)).toMatchObject({
      code: 5,
      out: '2\n',
      err: expect.stringContaining(`ends at ${day(0)}, and the restore was at ${day(2)}`),
    });
  },
);

it.each(['--limit 1', '--from-leaf 0'])(
  '`audit query %s` on a restored log is not reported as incomplete, because it needs no earlier entries',
  async (option) => {
    expect(await run(`audit query --kind key-use --directory new ${option}`)).toMatchObject({ code: 0 });
  },
);

it('`audit find` reports an incomplete search if the signature may be in the audit log that was used before a restore', async () => {
  const find = `audit find --digest ${'a'.repeat(64)} --directory`;
  expect(await run(`${find} new`)).toMatchObject({ code: 5, err: expect.stringContaining(`log ${OLD}:`) });
  expect(await run(`${find} old`)).toMatchObject({ code: 4 });
});

it('an audit bundle is reported as incomplete if its period may begin before a restore from backup created the log', () => {
  const gaps = (origin, from) =>
    gapsOfBundle(
      { subject: 's', from, logs: [{ origin, provenSince: day(2) }] },
      new Map([[NEW, { predecessor: OLD }]]),
    );
  expect(gaps(NEW, day(1))).toMatchObject([{ message: expect.stringContaining(`predecessor log ${OLD}:`) }]);
  expect(gaps(NEW, day(3))).toEqual([]);
  expect(gaps(OLD, day(1))).toEqual([]);
});

it('an audit bundle is reported as incomplete if its period begins before the history went missing', () => {
  const starts = new Map([[OLD, { losses: [{ leaf: 3, since: '', until: day(2) }] }]]);
  const gaps = (from: string) => gapsOfBundle({ subject: 's', from, logs: [] }, starts);
  expect(gaps(day(1))).toMatchObject([{ cause: 'lost' }]);
  expect(gaps(day(3))).toEqual([]);
});

it.each([
  ['lost', { losses: [{ leaf: 3, since: day(1), until: day(2) }] }],
  ['unread', { uncomparedUntil: day(2) }],
])('an audit bundle reports the entries that a reverted disk may lack as %s', (cause, start) => {
  const gaps = (from: string) => gapsOfBundle({ subject: 's', from, logs: [] }, new Map([[OLD, start]]));
  expect(gaps(day(0))).toMatchObject([{ cause }]);
  expect(gaps(day(3))).toEqual([]);
});

it('an audit bundle ignores a loss that begins after its period', () => {
  const starts = new Map([[OLD, { losses: [{ leaf: 3, since: day(2), until: day(3) }] }]]);
  expect(gapsOfBundle({ subject: 's', from: day(0), to: day(1), logs: [] }, starts)).toEqual([]);
});
