// @module-tag heavy

import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../../test/fakes/audit/audit-log-fixture.ts';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../../../test/fakes/network/fake-broker.ts';
import { FileStorage } from '../../../../audit/write/file-storage.ts';
import { renderHtml } from '../../../../evidence/document/html.ts';
import { renderMarkdown } from '../../../../evidence/document/markdown.ts';

const API = 'spiffe://example.org/api';
const POLICY = `version: 1
rules:
  - { id: read, workloads: ['${API}'], keys: [k], operations: [decrypt, decrypt-raw] }
  - { id: write, workloads: ['${API}'], keys: [k], operations: [re-encrypt] }
`;
const cli = await CommandLine.start();
afterAll(() => cli.stop());
writeFileSync(cli.path('p.yaml'), POLICY);
const run = (line: string) => cli.run(line.split(' '));

function setPeers(otherOrigins: string[]) {
  for (const method of ['Query', 'Count', 'CountUses', 'ListFindings'])
    cli.answers(method, { start: {}, otherOrigins });
}

beforeEach(() => {
  setPeers([]);
  const checkpoint = `example.org/log\n0\n${Buffer.alloc(32).toString('base64')}\n\n— example.org/log ${Buffer.alloc(68).toString('base64')}\n`;
  cli.answers('GetCheckpoint', { checkpoint });
  cli.answers('GetAccess', { policy: Buffer.from(POLICY), now: '2026-06-01T00:00:00.000Z' });
  cli.answers('RecordRelint', {});
  cli.answers('Reconcile', {});
  cli.answers('GetKey', {});
});

it.each([
  ['audit access-review', /^INCOMPLETE.*Possibly unused rules.*not in the log/s],
  ['audit relint --since 1d', /^INCOMPLETE/],
  ['audit reconcile', /^INCOMPLETE/],
  ['policy simulate p.yaml', /^INCOMPLETE/],
  ['policy suggest', /version/],
  ['findings list', /^INCOMPLETE/],
  ['keys uses k@1', /INCOMPLETE/],
  ['audit query', /^$/],
  ['audit query --count', /^0/],
])('`%s` gives no all-clear from one broker of a cluster', async (line, text) => {
  expect(await run(line)).toMatchObject({ code: 0, out: expect.not.stringContaining('INCOMPLETE') });
  setPeers(['example.org/two']);
  expect(await run(line)).toMatchObject({ code: 5, out: expect.stringMatching(text) });
});

it.each(['audit relint --since 1d', 'audit reconcile', 'policy simulate p.yaml', 'audit query'])(
  '`%s --control` asks about one broker only',
  async (line) => {
    setPeers(['example.org/two']);
    expect(await run(`${line} --control ${cli.broker.target}`)).toMatchObject({ code: 0 });
  },
);

it.each(['audit query', 'audit access-review', 'policy simulate p.yaml', 'policy suggest'])(
  '`%s` gives no all-clear from a member that has not compared its log',
  async (line) => {
    const start = { uncomparedUntil: new Date().toISOString() };
    for (const method of ['Query', 'Count']) cli.answers(method, { start });
    expect(await run(line)).toMatchObject({ code: 5, err: expect.stringContaining('not yet compared') });
  },
);

it.each([
  ['standalone', undefined, 0],
  ['clustered', () => ({ version: 1, ageMs: 0 }), 5],
])(
  '`policy simulate` does not take a denied list of members for an empty one: %s',
  async (name, view, code) => {
    mkdirSync(cli.path(name));
    const log = await new AuditLogFixture().open({ storage: new FileStorage(cli.path(name)) });
    log.view = view;
    await log.append(draftOf('api'));
    await log.close();
    const checkpoint = `example.org/log\n${log.size}\n${Buffer.alloc(32).toString('base64')}\n\n— example.org/log ${Buffer.alloc(68).toString('base64')}\n`;
    cli.answers('GetCheckpoint', { checkpoint });
    cli.broker.answers.set('ReadTile', ({ path }) => {
      const file = cli.path(`${name}/${path}`);
      if (!existsSync(file)) throw refusal('REQUEST_INVALID', 'no', 'the log has no such file');
      return { content: readFileSync(file) };
    });
    cli.broker.answers.set('Query', () => {
      throw refusal('POLICY_DENIED', 'no', 'no role allows Audit.Query');
    });
    const line = 'policy simulate p.yaml --since 2020-01-01';
    expect(await run(line)).toMatchObject({ code });
    expect(await run(`${line} --control ${cli.broker.target}`)).toMatchObject({ code: 0 });
  },
);

it('`audit find` says NOT FOUND only for a known format and a complete search', async () => {
  const find = (bytes: number) => {
    writeFileSync(cli.path('s'), Buffer.alloc(bytes, 0x93));
    return run('audit find --signature s');
  };
  expect(await find(64)).toMatchObject({ code: 4, out: 's: NOT FOUND\n' });
  expect(await find(900)).toMatchObject({ code: 5, out: 's: INCONCLUSIVE\n' });
  cli.answers('Query', { start: {}, scoped: true });
  expect(await find(64)).toMatchObject({ code: 5, out: 's: INCONCLUSIVE\n' });
});

it('`keys outstanding` and `approvals list` report no zero from a partial search', async () => {
  cli.answers('GetOutstanding', { unseen: 'restored', historyIncomplete: true });
  expect(await run('keys outstanding k@1')).toMatchObject({
    code: 5,
    out: expect.stringContaining('unknown'),
  });
  cli.answers('List', { truncated: true });
  expect(await run('approvals list --all')).toMatchObject({ code: 5, out: 'not included: older requests\n' });
});

it('`keys outstanding` exits 5 for any count from a partial history, but not for other doubts', async () => {
  cli.answers('GetOutstanding', { total: 3, unseen: 'restored', historyIncomplete: true });
  expect(await run('keys outstanding k@1')).toMatchObject({
    code: 5,
    out: expect.stringContaining('3 in total'),
    err: expect.stringContaining('--despite-gaps'),
  });
  cli.answers('GetOutstanding', { total: 3, unseen: 'shared data keys' });
  expect(await run('keys outstanding k@1')).toMatchObject({ code: 0 });
});

it.each([
  ['2020-06-01T00:00:00.000Z', 5],
  ['2021-01-01T00:00:00.000Z', 0],
])('a full page of `audit query` back to %s exits %i after a loss until 2021', async (time, code) => {
  const entry = Buffer.from(
    JSON.stringify({ ...draftOf('api'), v: 1, leaf: 1, seq: 0, salt: '', prev: '', time }),
  );
  const losses = [{ leaf: 3, since: '2020-12-01T00:00:00.000Z', until: '2021-01-01T00:00:00.000Z' }];
  cli.answers('Query', { start: { losses }, entries: [{ leafIndex: 1, entry }], total: 1 });
  expect(await run('audit query --limit 1')).toMatchObject({ code });
});

it.each([
  ['read', 'rawCiphertext', [], ['decrypt']],
  ['write', 'rawCiphertext', [], ['decrypt']],
  ['write', 'addedContext', [], ['decrypt-raw']],
  ['write', 'ordinary', [{ rule: 'read' }], ['decrypt', 'decrypt-raw']],
])(
  'an access review counts both halves of a migration (rule %s, %s)',
  async (rule, input, unusedRules, unused) => {
    const directory = `${rule}-${input}`;
    mkdirSync(cli.path(directory));
    const log = await new AuditLogFixture().open({ storage: new FileStorage(cli.path(directory)) });
    await log.append(
      draftOf('api', {
        key: 'k',
        operation: 're-encrypt',
        algorithm: 'A256GCM',
        rule,
        inputs: { [input]: true },
      }),
    );
    await log.close();
    const { out } = await run(
      `audit access-review --policy p.yaml --since 2020-01-01 --json --directory ${directory}`,
    );
    expect(JSON.parse(out)).toMatchObject({
      unusedRules,
      unused: unused.map((operation) => ({ operation })),
    });
  },
);

it.each([renderHtml, renderMarkdown])('an incomplete document qualifies every absence (%#)', (render) => {
  const blocks = [
    { type: 'table', columns: [], rows: [], empty: 'No findings.' },
    { type: 'bars', bars: [], empty: 'No key was used.' },
    { type: 'timeline', series: [], stepMs: 1, intervals: [] },
  ];
  const text = (gaps) => render({ title: 'Page', gaps, sections: [{ blocks }] });
  expect(text([])).not.toContain('incomplete');
  expect(text(['pruned']).match(/incomplete answer shows/g)).toHaveLength(3);
});

it("a copy of one member's log gives no all-clear", async () => {
  mkdirSync(cli.path('member'));
  const log = await new AuditLogFixture().open({ storage: new FileStorage(cli.path('member')) });
  await log.append(draftOf('api', { kind: 'software-generation', detail: { peers: ['example.org/two'] } }));
  await log.close();
  for (const line of [
    `audit find --digest ${'a'.repeat(64)}`,
    'audit access-review --policy p.yaml',
    'audit report',
    'policy simulate p.yaml',
  ])
    expect(await run(`${line} --directory member`)).toMatchObject({
      code: 5,
      err: expect.stringContaining('example.org/two'),
    });
});

describe('a member that left the cluster', () => {
  const FIND = `audit find --digest ${'a'.repeat(64)}`;
  const SINCE = '--since 2020-01-01';
  let origin: string;
  let logged: object;
  beforeAll(async () => {
    mkdirSync(cli.path('left'));
    const log = await new AuditLogFixture().open({ storage: new FileStorage(cli.path('left')) });
    await log.append(draftOf('api', { key: 'k', operation: 'decrypt', algorithm: 'A256GCM', rule: 'read' }));
    logged = (await log.reader.queries().page({}, { limit: 1 })).entries[0].entry;
    await log.close();
    [origin] = readFileSync(cli.path('left/checkpoint'), 'utf8').split('\n');
    cpSync(cli.path('left'), cli.path('outdated'), { recursive: true });
    writeFileSync(cli.path('outdated/backup'), '');
  });

  function removedIn2021(otherOrigins: string[] = []) {
    const manifests = [[], [origin]].map((peers, i) => {
      const entry = {
        ...logged,
        kind: 'software-generation',
        time: `${2021 - i}-01-01T00:00:00.000Z`,
        detail: { peers },
      };
      return { leafIndex: 1 - i, entry: Buffer.from(JSON.stringify(entry)) };
    });
    cli.broker.answers.set('Query', ({ filter }) => {
      const entries = JSON.stringify(filter).includes('software-generation') ? manifests : [];
      return { origin: 'example.org/stays', start: {}, entries, total: entries.length, otherOrigins };
    });
  }
  beforeEach(() => removedIn2021());

  it.each([
    [FIND, 4],
    [`audit access-review ${SINCE}`, 0],
    [`audit relint ${SINCE}`, 0],
    ['audit query --key other', 0],
    ['audit query --key other --count', 0],
    [`policy simulate p.yaml ${SINCE}`, 0],
    [`policy suggest ${SINCE}`, 0],
    ['inventory', 0],
  ])('leaves `%s` incomplete until --also names its whole log', async (line, code) => {
    cli.answers('ListTokens', {});
    expect(await run(line)).toMatchObject({ code: 5, err: expect.stringContaining('--also DIR') });
    expect(await run(`${line} --also ./outdated`)).toMatchObject({
      code: 5,
      err: expect.stringContaining('ends at'),
    });
    expect(await run(`${line} --also ./left`)).toMatchObject({ code });
  });

  it('contributes its uses', async () => {
    const report = async (line) => JSON.parse((await run(`${line} ${SINCE} --json --also ./left`)).out);
    expect(await report('audit access-review')).toMatchObject({ withdrawn: [{ key: 'k', uses: 1 }] });
    expect(await report('policy simulate p.yaml')).toMatchObject({ requests: 1 });
  });

  it.each([FIND, 'audit query --key other'])('does not hide an unread broker from `%s`', async (line) => {
    removedIn2021(['example.org/three']);
    expect(await run(`${line} --also ./left`)).toMatchObject({
      code: 5,
      err: expect.stringContaining('example.org/three'),
    });
  });

  it.each(['audit query', 'audit access-review', 'policy suggest', 'keys uses k@1'])(
    'does not matter to `%s` for a later period',
    async (line) => {
      expect(await run(`${line} --since 2022-01-01`)).toMatchObject({ code: 0 });
    },
  );

  it.each([
    [2020, 5],
    [2022, 0],
  ])('makes `keys uses` of a version from %i exit %i', async (year, code) => {
    cli.answers('GetKey', { versions: [{ version: 1, createdAt: `${year}-06-01T00:00:00.000Z` }] });
    expect(await run('keys uses k@1')).toMatchObject({ code });
  });
});

describe.each([
  ['pruned', 'example.org/log', { prunedBefore: 256, retainedSince: '2021-01-01T00:00:00.000Z' }],
  ['restored', 'example.org/old', { restoredAt: '2021-01-01T00:00:00.000Z', predecessor: 'example.org/old' }],
  ['lost', 'example.org/log', { losses: [{ leaf: 3, until: '2021-01-01T00:00:00.000Z' }] }],
])('a %s gap', (_cause, origin, gap) => {
  const [since, until] = ['1970-01-01T00:00:00.000Z', '2021-01-01T00:00:00.000Z'];
  const accepted = { origin, since, until, by: 'alice', at: until, leaf: 9, reason: 'INC-1' };
  const LATER = '--since 2021-01-01T00:00:00.001Z';
  const LISTINGS = ['audit query --count', 'audit query --users --json', 'keys uses k@1'];

  function report(acceptedGaps: object[], count: number, more = {}) {
    const answer = { start: { ...gap, origin: 'example.org/log', acceptedGaps }, ...more };
    const times = { firstAt: until, lastAt: until };
    const rows = (row: object) => (count === 0 ? [] : [{ ...row, ...times }]);
    cli.answers('Query', answer);
    cli.answers('Count', { ...answer, total: count, groups: rows({ values: ['a', 'k', 'allow'], count }) });
    cli.answers('CountUses', {
      ...answer,
      totals: rows({ workload: API, operation: 'sign', released: count }),
    });
    cli.answers('GetKey', {});
  }

  it.each(LISTINGS)('fails `%s` with the command that accepts it, and is a note afterwards', async (line) => {
    report([], 1);
    const command = `lastmile audit accept-gap --origin ${origin} --since ${since} --until ${until} --reason`;
    expect(await run(line)).toMatchObject({ code: 5, err: expect.stringContaining(command) });
    report([accepted], 1, { scoped: true });
    const { code, out, err } = await run(line);
    expect([code, out + err]).toEqual([
      0,
      expect.stringMatching(/note: entries of .* alice accepted .* INC-1/),
    ]);
    expect(out).not.toContain('INCOMPLETE');
  });

  it.each([
    { origin: 'example.org/other' },
    { since: '1970-01-01T00:00:00.001Z' },
    { until: '2020-12-31T23:59:59.999Z' },
  ])('is not covered by an acceptance with %j', async (more) => {
    report([{ ...accepted, ...more }], 1);
    expect(await run('audit query --count')).toMatchObject({ code: 5 });
  });

  it.each([...LISTINGS, 'audit query', 'audit access-review', 'audit relint'])(
    'gives no all-clear from `%s` once accepted, and names the --since that avoids it',
    async (line) => {
      report([accepted], 0);
      const { code, err } = await run(`${line} --since 2020-01-01`);
      expect([code, err]).toEqual([5, expect.stringContaining(LATER)]);
      expect(err).not.toContain('accept-gap');
      expect(await run(`${line} ${LATER}`)).toMatchObject({ code: 0 });
    },
  );

  it('gives no NOT FOUND once accepted', async () => {
    report([accepted], 0);
    expect(await run(`audit find --digest ${'a'.repeat(64)}`)).toMatchObject({
      code: 5,
      out: expect.stringContaining('INCONCLUSIVE'),
    });
  });

  it('never excuses a log that was not read', async () => {
    const formerMembers = [{ origin: 'example.org/two', leftAt: until }];
    report([accepted, { ...accepted, origin: 'example.org/two' }], 1, { formerMembers });
    for (const line of LISTINGS) {
      const { code, err } = await run(line);
      expect([code, err]).toEqual([5, expect.stringContaining('was not read')]);
      expect(err).not.toContain('accept-gap');
    }
  });
});
