// @module-tag heavy

/** `cluster final-log` and the audit commands, with the disk of a member that crashed. */

import { createHash } from 'node:crypto';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { AuditLogFixture, draftOf, ORIGIN } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { FileStorage } from '../../../audit/write/file-storage.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const run = (line: string) => cli.run(line.split(' '));
const LEFT_AT = '2999-01-01T00:00:00.000Z';
const VERSIONS = 250;

const digest = (text: string) =>
  ({ kind: 'ciphertext', bytes: 1, sha256: createHash('sha256').update(text).digest('base64url') }) as const;
const use = (version: number, text: string, more = {}) =>
  draftOf('api', {
    key: 'box',
    operation: 'encrypt',
    version,
    performed: 'yes',
    attempts: [{ token: 't', performed: 'yes', micros: 1, outcome: 'ok' }],
    output: digest(text),
    ...more,
  });

let member: Record<string, unknown>;
let final: { finalSize: number; finalRoot: string };
let requests: { totals: { version: number; totals: string }[]; more: boolean }[];

/** Writes `crashed`, whose last entries are only in segments/, its older copy `early`, and the later `closed`. */
async function write(prefix: string, salt: string) {
  mkdirSync(cli.path(`${prefix}closed`));
  const copy = (name: string) =>
    cpSync(cli.path(`${prefix}closed`), cli.path(prefix + name), { recursive: true });
  const fixture = new AuditLogFixture();
  const open = () =>
    fixture.open({
      limits: { segmentBytes: 256 * 1024 },
      storage: new FileStorage(cli.path(`${prefix}closed`)),
    });
  const first = await open();
  await Promise.all(Array.from({ length: VERSIONS }, (_, i) => first.append(use(i + 1, `${salt}${i}`))));
  const published = { heartbeatTreeSize: first.size, heartbeatRoot: await first.reader.rootAt(first.size) };
  await first.close();
  copy('early');
  const log = await open();
  const moved = { operation: 're-encrypt', inputs: { pinned: 2 }, input: digest(`${salt}1`) };
  await Promise.all(
    [...Array.from({ length: 10 }, (_, i) => use(1, `late${i}`)), use(3, 'moved', moved)].map((one) =>
      log.append(one),
    ),
  );
  copy('crashed');
  const end = { finalSize: log.size, finalRoot: await log.reader.rootAt(log.size) };
  await log.close();
  return {
    member: { origin: ORIGIN, leftAt: LEFT_AT, heartbeatSize: end.finalSize - 1, ...published },
    final: end,
  };
}

beforeAll(async () => {
  ({ member, final } = await write('', 'a'));
  await write('other-', 'b');
  cpSync(cli.path('closed'), cli.path('edited'), { recursive: true });
  const partials = cli.path('edited/tile/entries/001.p');
  const bundle = `${partials}/${readdirSync(partials).sort().at(-1)}`;
  writeFileSync(
    bundle,
    readFileSync(bundle, 'latin1').replace('example.org/api', 'example.org/apx'),
    'latin1',
  );
  cpSync(cli.path('crashed'), cli.path('unpublished-lost'), { recursive: true });
  rmSync(cli.path('unpublished-lost/segments'), { recursive: true });
});

function report(more = {}, acceptedGaps: object[] = []): void {
  const formerMembers = [{ ...member, ...more }];
  const found = { origin: 'example.org/stays', start: { acceptedGaps }, formerMembers };
  const times = { firstAt: '2026-01-01T00:00:00.000Z', lastAt: '2026-01-01T00:00:00.000Z' };
  cli.answers('ListFormerMembers', { members: formerMembers });
  cli.answers('Query', found);
  cli.answers('Count', { ...found, total: 1, groups: [{ values: ['allow'], count: 1, ...times }] });
  cli.answers('CountUses', {
    formerMembers,
    totals: [{ workload: 'w', operation: 'encrypt', released: 1, ...times }],
  });
  cli.answers('GetKey', {});
}

beforeEach(() => {
  report();
  requests = [];
  cli.broker.answers.set('RecordFinalLog', (request) => {
    requests.push(request);
    return {};
  });
});

describe('`cluster final-log`', () => {
  it('records the unpublished entries too, with the totals of every version in pages, and changes no file', async () => {
    const files = () => readdirSync(cli.path('crashed'), { recursive: true }).sort();
    const before = files();
    const [, published] = readFileSync(cli.path('crashed/treehead'), 'utf8').split('\n');
    expect(Number(published)).toBeLessThan(final.finalSize);
    expect(await run('cluster final-log crashed --reason dead')).toMatchObject({ code: 0, err: '' });
    expect(requests).toMatchObject([
      { more: true },
      { size: final.finalSize, root: final.finalRoot, versions: VERSIONS },
    ]);
    const totals = new Map(
      requests.flatMap((one) => one.totals).map((one) => [one.version, JSON.parse(one.totals)]),
    );
    const ciphertexts = (version: number) => totals.get(version).outstanding.byWorkload[0]?.ciphertexts ?? 0;
    expect([totals.size, ...[1, 2, 3, VERSIONS].map(ciphertexts)]).toEqual([VERSIONS, 11, 0, 2, 1]);
    expect(totals.get(1).uses).toMatchObject([{ operation: 'encrypt', uses: 11 }]);
    expect(files()).toEqual(before);
  });

  it.each([
    ['early', {}, 5, /last heartbeat.*--lost/s],
    ['unpublished-lost', {}, 5, /segments/],
    ['other-crashed', {}, 4, /differs from the log in the last heartbeat/],
    ['edited', {}, 4, /does not verify/],
    ['crashed', { finalSize: 5000, finalRoot: 'x' }, 5, /recorded as final has 5000/],
    ['crashed', { finalSize: 5, finalRoot: 'x' }, 4, /differs from the log recorded as final/],
    ['crashed', { origin: 'example.org/other' }, 1, /not a former member/],
    ['nowhere', {}, 2, /not the directory of a log/],
    ['crashed --lost x', {}, 2, /either/],
  ])('refuses %s with %j', async (directory, more, code, why) => {
    report(more);
    expect(await run(`cluster final-log ${directory} --reason dead`)).toMatchObject({
      code,
      err: expect.stringMatching(why),
    });
    expect(requests).toEqual([]);
  });

  it('records a lost log, and prints what follows', async () => {
    const { out } = await run(`cluster final-log --lost ${ORIGIN} --reason burnt`);
    expect([out, requests]).toMatchObject([expect.stringContaining(`--without ${ORIGIN}`), [{ lost: true }]]);
  });
});

describe.each([
  ['keys uses box@1', 'box@1: 12 uses'],
  ['audit query --key box --key-version 1 --kind key-use --count', '12'],
])('`%s` finds something at a survivor', (line, text) => {
  const also = (directory: string) => run(`${line} --also ./${directory}`);
  const incomplete = (why: string) => ({ code: 5, err: expect.stringContaining(why) });

  it("but is incomplete without the former member's log, unless the period is later", async () => {
    expect(await run(line)).toMatchObject(incomplete('--also DIR'));
    report({ isLost: true });
    expect(await run(line)).toMatchObject(incomplete('recorded as lost'));
    report({ leftAt: '2020-01-01T00:00:00.000Z' });
    expect(await run(`${line} --since 2020-01-02`)).toMatchObject({ code: 0 });
    report({ hasNeverRun: true });
    expect(await run(line)).toMatchObject({ code: 0 });
  });

  it('and is complete once a lost log or a missing tail is accepted, but never with a copy that fails a check', async () => {
    const since = '1970-01-01T00:00:00.000Z';
    const accepted = [{ origin: ORIGIN, since, until: LEFT_AT, by: 'alice', at: LEFT_AT, reason: 'burnt' }];
    report({ isLost: true });
    expect(await run(line)).toMatchObject(
      incomplete(`--origin ${ORIGIN} --since ${since} --until ${LEFT_AT}`),
    );
    expect(await also('early')).toMatchObject(incomplete(`accept-gap --origin ${ORIGIN} --since 2`));
    report({ isLost: true }, accepted);
    expect(await run(line)).toMatchObject({ code: 0 });
    expect(await also('early')).toMatchObject({ code: 0 });
    for (const copy of ['edited', 'other-closed', 'other-crashed']) {
      expect(await also(copy)).toMatchObject({ code: 5, err: expect.not.stringContaining('accept-gap') });
    }
  });

  it('and accepts a closed copy only if it reaches the last heartbeat', async () => {
    expect(await also('closed')).toMatchObject({ code: 0, out: expect.stringContaining(text) });
    expect(await also('other-closed')).toMatchObject(incomplete('differs'));
    expect(await also('crashed')).toMatchObject(incomplete('cluster final-log'));
    expect(await also('edited')).toMatchObject(incomplete('does not verify'));
    report({ heartbeatSize: 5000 });
    expect(await also('closed')).toMatchObject(incomplete('reported 5000'));
  });

  it('and accepts exactly the copy that is recorded as final', async () => {
    report(final);
    expect(await also('crashed')).toMatchObject({ code: 0, out: expect.stringContaining(text) });
    expect(await also('early')).toMatchObject(incomplete('its final log has'));
    expect(await also('closed')).toMatchObject(incomplete('is longer'));
    expect(await also('other-crashed')).toMatchObject(incomplete('differs'));
  });
});

it.each([
  ['a lost log', ''],
  ['a missing tail', ' --also ./early'],
])(
  '`audit impact` says how to accept %s, and assumes it harmless once it is before the window',
  async (_what, also) => {
    const impact = `audit impact --workload spiffe://example.org/api --json${also}`;
    const reportLost = (accepted: object[] = []) => {
      report({ isLost: true }, accepted);
      cli.answers('Count', {});
    };
    const advice = `accept-gap --origin ${ORIGIN}`;
    const later = async () => JSON.parse((await run(`${impact} --since 2999-01-02`)).out);
    reportLost();
    expect(await run(impact)).toMatchObject({ code: 5, err: expect.stringContaining(advice) });
    expect((await later()).containmentUnknown).toEqual([expect.stringContaining(advice)]);

    const since = '1970-01-01T00:00:00.000Z';
    reportLost([{ origin: ORIGIN, since, until: LEFT_AT, by: 'alice', at: LEFT_AT, reason: 'burnt' }]);
    expect(await run(impact)).toMatchObject({
      code: 5,
      err: expect.stringMatching(/alice accepted.*--since 2999/s),
    });
    expect(await later()).toMatchObject({
      containmentUnknown: [],
      containmentAssumes: [expect.stringContaining(`log of ${ORIGIN}`)],
    });
  },
);

it.each([
  ['created', 0],
  ['adopted', 5],
])(
  '`keys uses` of a version that was %s after a member left exits %i without its log',
  async (provenance, code) => {
    report({ leftAt: '2020-01-01T00:00:00.000Z' });
    cli.answers('GetKey', { versions: [{ version: 1, provenance, createdAt: '2021-01-01T00:00:00.000Z' }] });
    expect(await run('keys uses box@1')).toMatchObject({ code });
  },
);

it('`keys outstanding` exits 5 with a count that lacks a former member', async () => {
  cli.answers('GetOutstanding', {
    total: 3,
    unseen: 'why',
    historyIncomplete: true,
    uncountedMembers: [ORIGIN],
  });
  expect(await run('keys outstanding box@1')).toMatchObject({
    code: 5,
    out: expect.stringContaining('3 in total'),
  });
});
