// @module-tag heavy

import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { Readable } from 'node:stream';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { AgedLog, signatureDraft } from '../../../test/fakes/audit/aged-log.ts';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { jar, signedData, signerInfo } from '../../../test/fakes/releases/signed-files.ts';
import { messagesOf } from '../../audit/history/verdict.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { renderHtml } from '../../evidence/document/html.ts';
import { renderMarkdown } from '../../evidence/document/markdown.ts';
import { gatherIncident } from '../../evidence/reports/incident.ts';
import { gatherPeriod } from '../../evidence/reports/periodic/periodic.ts';
import { AnomalyDetector } from '../../incident/anomaly/detector.ts';
import { IndexFeed } from '../../incident/findings/feed.ts';
import { tidyParameters } from '../parameters.ts';
import { ROUTES } from '../routes.ts';
import { periodOf } from './period.ts';
import { readUpload } from './upload.ts';

const API = 'spiffe://example.org/api';
const PCR = 'ab'.repeat(24);
const LISTS = ['/workload', '/key', '/findings', '/search'];
const DETAILS = [`/workload?id=${API}`, '/key?name=payments/jwt', `/impact?workload=${API}`];
const QUORUM = { approvals: 1, of: 'security', within: '1h' };
const HOURS = [{ from: '08:00', to: '18:00', zone: 'UTC' }];
let fixture: AuditLogFixture;
let log: Awaited<ReturnType<AuditLogFixture['open']>>;
let answers: Record<string, Record<string, unknown>>;

beforeEach(async () => {
  fixture = new AuditLogFixture();
  log = await fixture.open();
  answers = {
    ListFindings: {
      findings: [],
      state: 'running',
      problems: [],
      origin: 'a',
      otherOrigins: [],
      learningUntil: '',
    },
    ListKeyVersions: { keys: [] },
    ListFreezes: { freezes: [] },
  };
});
afterEach(() => fixture.close());

async function show(address, coverage = {}, upload?) {
  const queries = log.reader.queries({});
  const call = async (name, { id = '' }) => {
    if (answers[name] === undefined)
      throw new LastmileError('POLICY_DENIED', `no ${name}`, { performed: 'no' });
    const findings = answers[name]['findings'] as { id: string }[];
    return id ? { ...answers[name], findings: findings.filter((one) => one.id === id) } : answers[name];
  };
  const { pathname, searchParams } = new URL(address, 'http://console');
  const params = tidyParameters(pathname, searchParams);
  return ROUTES.get(pathname)!({
    client: { admin: call, audit: call, approvals: call },
    log: {
      page: async (...args) => ({ ...(await queries.page(...args)), ...coverage }),
      count: async (...args) => ({ ...(await queries.count(...args)), ...coverage }),
    },
    period: periodOf(params, fixture.clock.now() + 1),
    params,
    upload: await upload,
  });
}

const text = async (...args: Parameters<typeof show>) => renderMarkdown(await show(...args));
const fileOf = (content: string | Buffer) => readUpload('a.bin', Readable.from([Buffer.from(content)]));

/** Returns every object in a document. */
function partsOf(value) {
  return typeof value === 'object' && value ? [value, ...Object.values(value).flatMap(partsOf)] : [];
}

function addFinding(more) {
  const at = new Date(fixture.clock.now()).toISOString();
  const finding = { id: 'F-9', signal: 'canary', workload: API, key: '', text: 'why', leafIndex: 9 };
  answers['ListFindings']!['findings'] = [{ ...finding, firstAt: at, lastAt: at, leaves: [], ...more }];
}

it.each([
  ['/workload', 'No workload requested a key'],
  ['/key', 'No key was requested'],
  ['/findings', 'No findings'],
  ['/search?kind=key-use', '0 matching entries'],
  [DETAILS[0], 'It requested no key'],
  [DETAILS[1], 'It has no recorded use or denial'],
  [DETAILS[2], 'check the spelling'],
  ['/entry?leaf=999', 'beyond the end'],
  ['/find', 'Choose a file first'],
])(
  'the page %s explains that there is nothing to show when the audit log is empty',
  async (address, state) => {
    expect(await text(address)).toContain(state);
  },
);

it.each([
  [{ start: { prunedBefore: 9 } }, 'were pruned'],
  [{ start: { restoredAt: '2999-01-01T00:00:00.000Z' } }, 'created by a restore'],
  [{ scoped: true }, 'only part of the'],
  [{ otherOrigins: ['example.org/b'] }, 'example.org/b'],
])(
  'every console page warns that its data is incomplete if part of the audit log could not be searched (%j)',
  async (coverage, why) => {
    addFinding({});
    for (const address of [...LISTS, ...DETAILS, '/finding?id=F-9', '/find'])
      expect((await show(address, coverage, fileOf('x'))).gaps.join(), address).toContain(why);
    expect(await text('/find', coverage, fileOf('x'))).toContain('may still have');
  },
);

it.each([
  ['who announced the edit', { by: API, edits: [] }, `announced by ${API}`],
  ['who activated it by its hash', { by: API }, API],
  [
    'an override',
    { by: API, weakened: ['a'], override: true },
    `${API}, with an override on the broker's host in place of the votes for a`,
  ],
  ['an unknown author', { edits: [] }, 'an unknown author of the policy file'],
])("a policy's entry names %s", async (_, detail, author) => {
  const activation = {
    kind: 'policy',
    operation: 'activate',
    decision: 'allow',
    subject: 'lastmile',
    detail,
  };
  const { leafIndex } = await log.append(activation);
  expect(await text(`/entry?leaf=${leafIndex}`)).toMatch(new RegExp(`Author\\W+${author}\\W`));
});

it('the signer of a JAR comes with a warning about its content, and a damaged JAR is not called foreign', async () => {
  const signature = Buffer.alloc(256, 1);
  const output = { kind: 'signature', bytes: 256, sha256: hash('sha256', signature, 'base64url') } as const;
  await log.append(draftOf('api', { performed: 'yes', output }));
  const signed = jar(signedData([signerInfo(signature)]));
  const page = await text('/find', {}, fileOf(signed));
  expect(page).toMatch(/content was not checked.*jarsigner -verify/);
  expect(page).not.toContain('Made here');
  expect(await text('/find', {}, fileOf(signed.subarray(0, -30)))).toContain('may still have');
});

/** Follows each number that links to a search, expects the same number there, and returns the numbers above zero. */
async function followCounts(content) {
  const numbers = partsOf(content)
    .filter(({ href }) => href?.startsWith('/search'))
    .map(({ href, text, value, values }) => [href, Number(value ?? text ?? values[0] + values[1])])
    .filter(([, number]) => !Number.isNaN(number));
  for (const [href, number] of numbers)
    expect((await show(href)).sections.at(-1)!.title, href).toMatch(
      new RegExp(`^${number} matching|for ${number} requests`),
    );
  return numbers.map(([, number]) => number).filter(Boolean);
}

/** Lists the findings that the real detector raises for the log. */
async function detect() {
  const detector = new AnomalyDetector({ learningMs: 3_600_000 });
  const target = { observe: (seen) => detector.observe(seen), acknowledge: () => undefined };
  await new IndexFeed(log.reader).read(log.size, [], target);
  const time = (ms) => new Date(ms).toISOString();
  const findings = detector
    .findings()
    .map((one) => ({ ...one, leafIndex: 0, firstAt: time(one.firstAt), lastAt: time(one.lastAt) }));
  answers['ListFindings']!['findings'] = findings;
  return findings;
}

const appendMany = (count, more = {}) =>
  Promise.all(Array.from({ length: count }, () => log.append(draftOf('api', more))));

it('links every count on a page to a search that returns the same count', async () => {
  await log.append(draftOf('api'));
  fixture.clock.jump(25 * 3_600_000);
  const drafts = [
    signatureDraft('api', 'a'),
    signatureDraft('other', 'b'),
    draftOf('api', { operation: 'random', key: undefined }),
    draftOf('api', { operation: 'decrypt', version: 1 }),
    draftOf('api', { reason: 'TOKEN_UNAVAILABLE', performed: 'no' }),
    draftOf('api', { reason: 'DEADLINE_EXCEEDED', performed: 'unknown' }),
    draftOf('api', { decision: 'deny', reason: 'POLICY_DENIED' }),
    draftOf('api', { decision: 'deny', reason: 'POLICY_DENIED', key: undefined }),
    draftOf('api', { decision: 'deny', reason: 'POLICY_DENIED', kind: 'refusals', detail: { count: 40 } }),
    draftOf('api', { decision: 'deny', reason: 'BUSY', kind: 'refusals', detail: { count: 5 } }),
  ];
  for (const draft of drafts) await log.append(draft);
  for (const address of ['/workload', '/key', ...DETAILS, '/impact?key=payments/jwt@1']) {
    expect((await followCounts(await show(address))).length, address).toBeGreaterThan(1);
  }
});

it("points from one name's entries to the whole activity of a person", async () => {
  for (const address of [DETAILS[0], `/search?workload=${API}`]) {
    expect(await text(address), address).toContain(`audit query --person ${API}`);
  }
});

it("links each count on an anomaly finding's page to a search that matches exactly the counted entries", async () => {
  await appendMany(1, { operation: 'decrypt' });
  fixture.clock.jump(24 * 3_600_000);
  const denial = { decision: 'deny', reason: 'POLICY_DENIED' };
  await appendMany(23, { operation: 'decrypt' });
  await appendMany(1, { operation: 'decrypt', key: 'other/key' });
  await appendMany(2);
  await appendMany(1, { ...denial, key: 'other/key' });
  await appendMany(1, { ...denial, kind: 'refusals', detail: { count: 40 } });
  await appendMany(1, { ...denial, kind: 'refusals', operation: 'Admin.ListTokens', detail: { count: 3 } });
  for (const reason of ['BUSY', 'CREDENTIAL_FROZEN']) await appendMany(1, { ...denial, reason });
  await appendMany(1, denial);
  const counts = {};
  for (const { id, signal } of await detect()) {
    const [top, , details] = (await show(`/finding?id=${id}`)).sections;
    counts[signal] = await followCounts([top, details]);
  }
  expect(counts).toEqual({
    'decryption-spike': [24, 24],
    'unusual-rate': [26, 26],
    'denial-burst': [42, 42],
    'first-use': [],
  });
  for (const address of ['/', '/findings', DETAILS[0]]) {
    const open = (await show(address)).sections.find(({ title }) => title?.startsWith('Open'));
    expect(await followCounts(open), address).toEqual(expect.arrayContaining([24, 26]));
  }
});

it('the page for a spike in denials links its count to the busiest five minutes, and its usual level to the preceding week', async () => {
  await appendMany(12);
  fixture.clock.jump(36 * 3_600_000 - 600_000);
  for (const count of [12, 30, 15]) {
    await appendMany(count, { decision: 'deny', reason: 'POLICY_DENIED' });
    fixture.clock.jump(300_000);
  }
  const [{ id }] = await detect();
  const [top, , details] = (await show(`/finding?id=${id}`)).sections;
  expect(await followCounts([top, details])).toEqual([30, 57]);
  expect(await text(`/finding?id=${id}`)).toMatch(/5 minutes from 23:55 UTC.*seen 37 times; 57 related/s);
  expect(decodeURIComponent(partsOf(top).find((part) => part.text === '0').href)).toBe(
    `/workload?id=${API}&since=2026-02-23T23:50:00.000Z&until=2026-03-02T23:50:00.000Z`,
  );
});

it("links each count in an impact report's conclusion to a search that matches exactly the counted entries", async () => {
  const used = { version: 1, performed: 'yes' } as const;
  const wrapped = signatureDraft('other', 'wrapped').output;
  await log.append(draftOf('other', { ...used, operation: 'generate-data-key', output: wrapped }));
  await appendMany(1, { ...used, operation: 'decrypt', input: wrapped });
  await appendMany(1, { ...used, operation: 'decrypt' });
  await appendMany(1, { ...used, operation: 'generate-data-key' });
  for (const expires of [1, 9e12, 9e12 + 1, 9e12 + 2])
    await log.append({ ...signatureDraft('api', `${expires}`), operation: 'sign-jwt', inputs: { expires } });
  for (const performed of ['unknown', 'yes'])
    await appendMany(1, { kind: 'method', operation: 'Admin.RotateKey', performed });
  const [conclusion] = (await show(DETAILS[2])).sections;
  expect(await followCounts(conclusion)).toEqual([7, 2, 3, 1]);
});

it('links the denials of a malformed key name to a valid search', async () => {
  for (const key of ['<b> x', 'payments/*', 'payments/jwt']) {
    await appendMany(1, { decision: 'deny', reason: 'REQUEST_INVALID', key });
    fixture.clock.jump(1000);
  }
  expect(await followCounts((await show('/key')).sections)).toEqual([1, 1, 1]);
});

it('each workload, key and impact page states the start and end of the period that it covers', async () => {
  for (const address of ['/workload?', '/key?', ...DETAILS])
    expect(await text(`${address}&since=2026-02-01&until=2026-02-03`), address).toContain(
      '2026-02-01 00:00 UTC to 2026-02-03 00:00 UTC',
    );
});

it.each(['/workload', '/key'])(
  'the lookup form on %s preserves the selected period in a hidden field',
  async (path) => {
    expect(partsOf(await show(`${path}?period=7d`))).toContainEqual(
      expect.objectContaining({ name: 'period', value: '7d', input: 'hidden' }),
    );
  },
);

it('suggests no CLI command for a key name such as --json that would be parsed as an option', async () => {
  expect(partsOf(await show('/key?name=--json')).filter(({ type }) => type === 'command')).toEqual([]);
});

it('a suggested shell command reproduces a claim value exactly, even if it has invisible characters', async () => {
  const value = "a\u00a0'b\u202e\tc";
  await appendMany(1, { attested: { evidence: [{ issuer: 'ci', claims: { ref: value } }] } });
  const page = await text(`/impact?measurement=${encodeURIComponent(`ci:ref=${value}`)}`);
  const [, words] = /^lastmile freeze claim (.*) --reason/m.exec(page)!;
  expect(execFileSync('bash', ['-c', `printf %s ${words}`], { encoding: 'utf8' })).toBe(`ci:ref=${value}`);
});

it('shows the freeze state as unknown to a tenant, who sees only its own freezes', async () => {
  expect(await text(DETAILS[0], { scoped: true })).toContain('State:** Unknown');
});

it('names the command that lists the findings beyond the first hundred', async () => {
  addFinding({});
  answers['ListFindings']!['findings'] = Array(101).fill(answers['ListFindings']!['findings']![0]);
  expect(await text('/findings')).toMatch(/Showing 100 of 101 rows. `lastmile findings list --all` /);
});

it('the console counts every denial in an audit entry that summarises many, and does not count BUSY errors as denials', async () => {
  const denial = { decision: 'deny', reason: 'POLICY_DENIED' } as const;
  await log.append(draftOf('api', denial));
  await log.append(draftOf('api', { ...denial, kind: 'refusals', detail: { count: 40 } }));
  const busy = { ...denial, reason: 'BUSY' } as const;
  await log.append(draftOf('api', busy));
  await log.append(draftOf('api', { ...busy, kind: 'refusals', detail: { count: 7 } }));
  expect(await text(DETAILS[0])).not.toContain('BUSY');
  expect(await text(DETAILS[0])).toMatch(/Denials:\*\* 41.*\| 41 \|.*POLICY_DENIED.*\| 41 \|/s);
  for (const address of ['/workload', '/key', DETAILS[1]]) expect(await text(address)).toContain('| 41 |');
  expect(await text('/search?decision=deny')).toContain('4 matching entries, for 49 requests');
  const outcomes = async (reason) =>
    partsOf(await show(`/search?reason=${reason}`)).flatMap(({ text, tone }) => (tone ? text : []));
  expect(await outcomes('POLICY_DENIED')).toEqual(['deny', 'deny']);
  expect(await outcomes('BUSY')).toEqual(['failed', 'failed']);
});

it('paginates search results without duplicates or gaps, and shows the same total on every page', async () => {
  await Promise.all(Array.from({ length: 120 }, () => log.append(draftOf('api'))));
  const leaves: number[] = [];
  for (let href = '/search?kind=key-use&key=&field=operation&value=sign'; href;) {
    const parts = partsOf(await show(href));
    expect(parts.some(({ title }) => title === '120 matching entries')).toBe(true);
    leaves.push(...parts.flatMap(({ leaf }) => leaf ?? []));
    href = parts.find(({ text }) => text === 'Older entries')?.href;
  }
  expect([leaves.length, new Set(leaves).size]).toEqual([120, 120]);
});

it.each([
  ['/search?colour=red', 'is not a field'],
  ['/search?decision=maybe', 'allow or deny'],
  ['/search?where={"not":{"colour":1}}', 'not a valid filter'],
  ['/search?where={', 'not a valid filter'],
  ['/search?before=-1', 'leaf index'],
  ['/entry?leaf=x', 'leaf index'],
  ['/finding?id=F-1', 'no finding'],
  ['/impact?credential=package.json', 'a SHA-256 in hex'],
  ['/impact?measurement=pcr0', 'ISSUER:NAME=VALUE'],
])('rejects the invalid console URL %s with an explanation', async (address, why) => {
  await expect(show(address)).rejects.toMatchObject({ exitCode: 2, message: expect.stringContaining(why) });
});

it('the impact page for an attested PCR value lists shell-quoted remediation commands before the details', async () => {
  for (const pcr0 of [PCR, "it's $(x)"]) {
    const attested = { evidence: [{ issuer: 'nitro', claims: { pcr0 } }] };
    await log.append({ ...signatureDraft('api', pcr0), attested });
  }
  expect(await text(`/impact?measurement=nitro:pcr0=0x${PCR}`)).toMatch(
    /1 key use is affected.*What to do.*freeze claim nitro:pcr0=abab.*keys rotate payments\/jwt.*## Keys/s,
  );
  const commands = partsOf(await show("/impact?kind=measurement&name=nitro:pcr0=it's $(x)"))
    .flatMap(({ command }) => command ?? [])
    .join('\n');
  expect(commands).toContain(String.raw`lastmile freeze claim 'nitro:pcr0=it'\''s $(x)' --reason`);
  expect(commands).toContain(String.raw`--issuer nitro --claim 'pcr0=it'\''s $(x)' --since`);
});

it('the workload page shows whether the workload or its trust domain is frozen, or Unknown if the role cannot list freezes', async () => {
  answers['ListFreezes'] = { freezes: [{ kind: 'workload', subject: `${API}2` }] };
  expect(await text(DETAILS[0])).toMatch(/Not frozen.*lastmile freeze workload/s);
  answers['ListFreezes'] = { freezes: [{ kind: 'trust-domain', subject: 'example.org' }] };
  expect(await text(DETAILS[0])).toMatch(/is frozen.*Restricted/s);
  const policy = Buffer.from('version: 1\n');
  answers = { GetAccess: { policy, abilities: [], frozen: [{ kind: 'workload', subject: API }] } };
  expect(await text(DETAILS[0])).toMatch(/Frozen.*lastmile unfreeze workload/s);
  answers = {};
  expect(await text(DETAILS[0])).toMatch(/cannot list findings.*Unknown/s);
});

it.each([
  [true, { text: 'canary (misuse)', tone: 'bad' }],
  [false, { text: 'canary', tone: 'good' }],
])(
  'the badge of an acknowledged finding shows whether it was confirmed as misuse (misuse: %s)',
  async (misuse, badge) => {
    addFinding({ acknowledged: true, acknowledgedAt: '2026-01-01T00:00:00Z', misuse });
    expect((await show('/finding?id=F-9')).subtitle).toEqual(badge);
  },
);

it('shows a finding with its cited entries, and says if one is missing', async () => {
  const { leafIndex } = await log.append(draftOf('api', { operation: 'decrypt' }));
  addFinding({ leaves: [leafIndex, 999] });
  expect(await text('/finding?id=F-9')).toMatch(
    /some cited entries.*findings acknowledge F-9.*F-9: canary.*Cited entries.*decrypt/s,
  );
});

it("a finding's page suggests freezing the credential involved, and links its occurrence count to the matching entries", async () => {
  const { leafIndex } = await log.append(draftOf('api', { credential: PCR }));
  await log.append(draftOf('api', { credential: PCR }));
  addFinding({ leaves: [leafIndex], count: 2, key: 'payments/jwt' });
  expect(await text('/finding?id=F-9')).toMatch(
    /freeze credential abab.*freeze workload.*Credential:\*\* `abab/s,
  );
  const { href } = partsOf(await show('/finding?id=F-9')).find((part) => part.text === '2');
  expect(await text(href)).toContain('2 matching entries');
  answers['ListFreezes'] = { freezes: [{ kind: 'credential', subject: PCR }] };
  expect(await text('/finding?id=F-9')).toMatch(/is frozen(?!.*freeze credential)/s);
});

it("a finding's page does not suggest freezing a credential if its audit entries involve several credentials", async () => {
  const leaves = [];
  for (const credential of [PCR, 'cd'.repeat(32)])
    leaves.push((await log.append(draftOf('api', { credential }))).leafIndex);
  addFinding({ leaves });
  answers['ListFreezes'] = { freezes: [{ kind: 'credential', subject: PCR }] };
  const page = await text('/finding?id=F-9');
  expect(page).toContain('several credentials');
  expect(page).not.toContain('freeze credential');
});

it('the impact page stops warning about valid JWTs and advising rotation once the key version is marked compromised', async () => {
  const used = { version: 1, performed: 'yes' } as const;
  for (const operation of ['sign', 'sign-jwt']) await log.append(draftOf('api', { ...used, operation }));
  expect(await text(DETAILS[2])).toMatch(/still valid.*keys compromise.*rotate it/s);
  const detail = { settings: { version: 1, state: 'compromised' } };
  await log.append(draftOf('operator', { ...used, kind: 'method', detail }));
  expect(await text(DETAILS[2])).not.toMatch(/still valid|keys compromise|rotate it/);
  expect(await text(DETAILS[2])).toMatch(/withdrawn.*verifiers that cache the key/s);
});

it.each([
  ['were pruned', prunedLog],
  ['created by a restore', restoredLog],
])(
  'console pages and reports warn that a pruned or restored audit log is incomplete: %s',
  async (why, open) => {
    const aged = new AgedLog();
    fixture = aged;
    await log.close();
    log = await open(aged);
    const detail = { what: 'workload', whom: API, why: 'INC-1' };
    await log.append(signatureDraft('api', 'a'));
    await log.append(
      draftOf('operator', { kind: 'freeze', operation: 'Admin.Freeze', performed: 'yes', detail }),
    );
    addFinding({});
    for (const address of [...LISTS, ...DETAILS, '/', '/finding?id=F-9', '/find']) {
      const whole = `${address}${address.includes('?') ? '&' : '?'}period=30d`;
      expect((await show(whole, {}, fileOf('x'))).gaps.join(), address).toContain(why);
    }
    const logs = [{ origin: 'a', log: log.reader.queries({}) }];
    const period = periodOf(new URLSearchParams('period=30d'), aged.clock.now() + 1);
    expect(messagesOf((await gatherPeriod(logs, period)).gaps).join()).toContain(why);
    expect(
      messagesOf((await gatherIncident(logs, { reference: 'INC-1' }, aged.clock.now())).gaps).join(),
    ).toContain(why);
  },
);

it('counts rejected ciphertexts apart from key uses, and links each figure to its entries', async () => {
  await log.append(draftOf('api', { operation: 'decrypt', performed: 'yes' }));
  const wrong = draftOf('api', { operation: 'decrypt', performed: 'unknown', reason: 'CIPHERTEXT_REJECTED' });
  await log.append(wrong);
  const { leafIndex } = await log.append(wrong);
  for (const address of ['/', DETAILS[0], DETAILS[1]]) {
    const parts = partsOf(await show(address));
    for (const [name, count] of [
      ['Key uses', 1],
      ['Rejected ciphertexts', 2],
    ]) {
      const { value, href } = parts.find(({ label }) => label === name);
      expect(value, address).toBe(count);
      expect(await text(href)).toContain(`${count} matching entr`);
    }
  }
  for (const address of ['/key', '/workload']) expect(await text(address)).toContain('Rejected ciphertexts');
  expect(await text(`/entry?leaf=${leafIndex}`)).toContain('no plaintext returned');
  const period = periodOf(new URLSearchParams(), fixture.clock.now() + 1);
  const { totals } = await gatherPeriod([{ origin: 'a', log: log.reader.queries({}) }], period);
  expect(totals).toMatchObject({ uses: 1, refused: 2 });
});

async function prunedLog(aged: AgedLog) {
  const pruned = await aged.begin();
  await pruned.retention.run();
  return pruned;
}

async function restoredLog(aged: AgedLog) {
  const restored = await aged.open();
  const detail = { predecessor: { origin: 'example.org/old' } };
  await restored.append({
    kind: 'log',
    operation: 'log.restore',
    subject: 'lastmile',
    decision: 'allow',
    detail,
  });
  return restored;
}

it("the console's file lookup reports whether a file was signed here, reuses a signature made for other content, or is unknown", async () => {
  const input = { kind: 'message', bytes: 4, sha256: hash('sha256', 'text', 'base64url') };
  const signature = 's'.repeat(256);
  await log.append({ ...signatureDraft('api', signature), input });
  const encoded = Buffer.from(signature).toString('base64url');
  expect(await text('/find', {}, fileOf('text'))).toMatch(/Made here.*example.org\/api/s);
  expect(await text('/find', {}, fileOf(encoded))).toContain('Made here');
  expect(await text('/find', {}, fileOf(`e30.e30.${encoded}`))).toContain('Other content');
  expect(await text('/find', {}, fileOf('unknown'))).toContain('has no record');
});

it('HTML-escapes an encryption context, and finds entries by one of its name=value pairs', async () => {
  const read = (customer) =>
    log.append(draftOf('api', { operation: 'decrypt', version: 1, inputs: { encryption: { customer } } }));
  const { leafIndex } = await read('<img src=x>');
  await read('acme');
  for (const address of [DETAILS[2], `/entry?leaf=${leafIndex}`]) {
    const page = renderHtml(await show(address));
    expect(page).toContain('img src=x');
    expect(page).not.toContain('<img');
  }
  expect(await text('/search?field=encryption&value=customer%3Dacme')).toContain('1 matching entry');
});

it('Search notes an accepted gap as `audit query` does, unless it finds nothing', async () => {
  await log.append(draftOf('api', { key: 'found' }));
  const until = new Date(fixture.clock.now()).toISOString();
  const interval = { origin: 'a', since: '2020-01-01T00:00:00.000Z', until, leaf: 1 };
  const acceptedGaps = [{ ...interval, by: 'alice', at: until, reason: 'INC-1' }];
  const coverage = { start: { origin: 'a', losses: [interval], acceptedGaps } };
  expect((await show('/search?key=found', coverage)).gaps).toEqual([]);
  expect(await text('/search?key=found', coverage)).toContain('alice accepted this gap');
  expect((await show('/search?key=other', coverage)).gaps).toEqual([expect.stringContaining('may be lost')]);
});

it.each([
  ['the role may not list them', undefined, /Not available to your role: no List\b.*no ListBudgets/s],
  ['the broker ignores the key', { key: '' }, /(did not answer for this key.*){2}/s],
])("a key's page does not report that it has no requests or budgets if %s", async (_, answer, warning) => {
  answers['List'] = answer && { ...answer, approvals: [] };
  answers['ListBudgets'] = answer && { ...answer, counters: [] };
  const page = await text(DETAILS[1]);
  expect(page).toMatch(warning);
  expect(page).not.toMatch(/No request for|No lifetime/);
});

it("a key's page says when its requests or budgets are incomplete", async () => {
  answers['List'] = { key: 'payments/jwt', approvals: [], truncated: true };
  answers['ListBudgets'] = { key: 'payments/jwt', counters: [], omitted: 7, isStale: true };
  expect(await text(DETAILS[1])).toMatch(/Only the latest 20.*database is unreachable.*7 more counters/s);
});

it.each([
  [['active', 'active', 'pre-activation'], 'v2, ES256'],
  [['active, frozen', 'suspended, frozen'], 'v1, ES256'],
  [['deactivated', 'compromised'], 'none; v2 is'],
])('lists the current version of a key whose versions are %j', async (states, shown) => {
  const keys = states.map((state, i) => ({ key: 'a/k', version: i + 1, state, algorithms: ['ES256'] }));
  answers['ListKeyVersions'] = { keys };
  expect(await text('/key')).toContain(shown);
});

it.each([
  [['deactivated', 'active, held'], 'Held'],
  [['deactivated', 'suspended'], 'No active version'],
  [['active', 'suspended'], 'Not frozen'],
])("a key's page opens with whether a key whose versions are %j serves", async (states, value) => {
  const common = { algorithms: ['ES256'], replicas: [], createdAt: '2026-12-01T00:00:00.000Z' };
  answers['GetKey'] = { versions: states.map((state, i) => ({ ...common, version: i + 1, state })) };
  expect(partsOf(await show(DETAILS[1])).find(({ label }) => label === 'State')).toMatchObject({ value });
});

it("a person's page doubts the spelling only of an ID that neither the policy nor the log has", async () => {
  const now = new Date(fixture.clock.now()).toISOString();
  const policy = Buffer.from('version: 1\n');
  answers['GetAccess'] = { policy, administrators: [], abilities: [], frozen: [], now };
  expect(await text(`/access?person=${API}`)).toContain('has never known');
  await log.append(draftOf('api'));
  expect(await text(`/access?person=${API}`)).not.toMatch(/has never known|check its spelling/);
});

it('the Access view credits a role that may only read with no change', async () => {
  const roles = [{ id: 'auditors', members: [API], allow: { methods: ['Audit.*'] } }];
  const policy = Buffer.from(JSON.stringify({ version: 1, roles }));
  answers['GetAccess'] = { policy, abilities: [], frozen: [] };
  expect(await text('/access')).toContain('| Read the audit log and its findings |');
});

it("the Access view does not count a workload's removal as a freeze", async () => {
  const cutOff = { kind: 'cut-off', subject: `${API}@2027-01-01T00:00:00.000Z` };
  const removal = { ...cutOff, subject: `${cutOff.subject}+${'0'.repeat(64)}` };
  const rules = [{ id: 'api', workloads: [API], keys: ['payments/jwt'], operations: ['sign'] }];
  const policy = Buffer.from(JSON.stringify({ version: 1, rules }));
  answers['GetAccess'] = { policy, abilities: [], frozen: [removal] };
  expect(await text('/access')).toContain('Nothing is frozen.');
  expect(await text('/access')).not.toContain('older credentials');
  answers['GetAccess'] = { policy, abilities: [], frozen: [removal, cutOff] };
  expect(await text('/access')).toContain('older credentials');
});

/** Activates a rule with a quorum, and `few`, its alternative with a named limit and the given terms. */
function activateAlternative(terms = {}) {
  const scope = { workloads: [API], keys: ['payments/jwt'], operations: ['sign'] };
  const publicKey = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea';
  const policy = {
    version: 1,
    approvers: [{ id: 'sam', keys: [{ method: 'sshsig', publicKey }] }],
    groups: { security: ['sam'] },
    limits: { unapproved: { max: 5, per: 'day', zone: 'UTC', by: 'key' } },
    rules: [
      { id: 'releases', ...scope, quorum: QUORUM, windows: HOURS, alternatives: ['few'] },
      { id: 'few', ...scope, limits: ['unapproved'], alternatives: ['releases'], ...terms },
    ],
  };
  const now = new Date(fixture.clock.now()).toISOString();
  answers['GetAccess'] = { policy: Buffer.from(JSON.stringify(policy)), abilities: [], frozen: [], now };
}

it("a key's page says which terms of a rule each alternative lacks", async () => {
  activateAlternative();
  expect(await text(DETAILS[1])).toMatch(
    /`few` may serve .*without its quorum and windows.*`releases` may serve .*without its limits/s,
  );
  activateAlternative({ quorum: QUORUM, windows: HOURS });
  expect(await text(DETAILS[1])).toContain('`few` may serve requests of this rule, and keeps its terms');
});

it("a key's page omits an alternative that is for other keys", async () => {
  activateAlternative({ keys: ['payments/other'] });
  expect(await text(DETAILS[1])).not.toContain('may serve');
});

it("a key's page names a shared limit, as its budget does", async () => {
  activateAlternative();
  expect(await text(DETAILS[1])).toContain('5 a day by key, named unapproved');
});

it("a key's page counts the uses under a rule that was since renamed or removed", async () => {
  activateAlternative();
  await log.append(draftOf('api', { rule: 'few' }));
  expect(await text(DETAILS[1])).not.toContain('no longer name');
  for (let i = 0; i < 2; i++) await log.append(draftOf('api', { rule: 'five-a-day' }));
  expect(await text(DETAILS[1])).toMatch(/no longer name this key: `five-a-day` \(2\)\./);
});

it('the Access view marks a quorum only if an alternative lacks it', async () => {
  activateAlternative();
  expect(await text('/access')).toMatch(/within 1h.*not needed.* under `few`/);
  activateAlternative({ quorum: QUORUM });
  expect(await text('/access')).not.toContain('not needed');
});
