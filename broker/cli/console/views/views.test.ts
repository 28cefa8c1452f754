import { hash } from 'node:crypto';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { signatureDraft } from '../../../../test/fakes/aged-log.ts';
import { AuditLogFixture, draftOf } from '../../../../test/fakes/audit-log-fixture.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { viewLink } from '../../document/links.ts';
import { renderMarkdown } from '../../document/markdown.ts';
import { ROUTES } from '../routes.ts';
import { periodOf } from './period.ts';

const API = 'spiffe://example.org/api';
const PCR = 'ab'.repeat(24);
const LISTS = ['/workload', '/key', '/findings', '/search'];
const DETAILS = [`/workload?id=${API}`, '/key?name=payments/jwt', `/impact?workload=${API}`];
let fixture: AuditLogFixture;
let log: Awaited<ReturnType<AuditLogFixture['open']>>;
let answers: Record<string, Record<string, unknown>>;

beforeEach(async () => {
  fixture = new AuditLogFixture();
  log = await fixture.open();
  answers = {
    ListFindings: { findings: [], state: 'running', problems: [], origin: 'a', learningUntil: '' },
    ListKeyVersions: { keys: [] },
    ListFreezes: { freezes: [] },
  };
});
afterEach(() => fixture.close());

function show(address, coverage = {}, upload?) {
  const queries = log.reader.questions({});
  const call = async (name) =>
    answers[name] ?? Promise.reject(new LastmileError('POLICY_DENIED', `no ${name}`, { performed: 'no' }));
  const { pathname, searchParams: params } = new URL(address, 'http://console');
  return ROUTES.get(pathname)!({
    client: { admin: call, audit: call },
    log: {
      page: async (...args) => ({ ...(await queries.page(...args)), ...coverage }),
      count: async (...args) => ({ ...(await queries.count(...args)), ...coverage }),
    },
    period: periodOf(params, fixture.clock.now() + 1),
    params,
    upload,
    link: viewLink,
    command: (line) => line,
  });
}

const text = async (...args: Parameters<typeof show>) => renderMarkdown(await show(...args));
const fileOf = (content: string) => ({
  name: 'a.bin',
  bytes: Buffer.from(content),
  digests: [hash('sha256', content, 'buffer')],
});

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
  [DETAILS[1], 'It was not requested'],
  [DETAILS[2], 'check the spelling'],
  ['/entry?leaf=999', 'beyond the end'],
  ['/find', 'Choose a file first'],
])('shows an empty log at %s', async (address, state) => {
  expect(await text(address)).toContain(state);
});

it.each([
  [{ start: { prunedBefore: 9 } }, 'were pruned'],
  [{ start: { restoredAt: '2999-01-01T00:00:00.000Z' } }, 'created by a restore'],
  [{ scoped: true }, 'only part of the'],
  [{ otherOrigins: ['example.org/b'] }, 'example.org/b'],
])('every view says that it is incomplete for %j', async (coverage, why) => {
  addFinding({});
  for (const address of [...LISTS, ...DETAILS, '/finding?id=F-9', '/find'])
    expect((await show(address, coverage, fileOf('x'))).gaps.join(), address).toContain(why);
  expect(await text('/find', coverage, fileOf('x'))).toContain('may still have');
});

it('links every number to a search that gives the same number', async () => {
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
  ];
  for (const draft of drafts) await log.append(draft);
  for (const address of ['/workload', '/key', ...DETAILS, '/impact?key=payments/jwt@1']) {
    const links = partsOf(await show(address)).filter(({ href }) => href?.startsWith('/search'));
    const numbers = links
      .map(({ href, text, value, values }) => [href, Number(value ?? text ?? values[0] + values[1])])
      .filter(([, number]) => !Number.isNaN(number));
    expect(numbers.filter(([, number]) => number > 0).length, address).toBeGreaterThan(1);
    for (const [href, number] of numbers)
      expect((await show(href)).sections.at(-1)!.title, href).toMatch(
        new RegExp(`^${number} matching|for ${number} requests`),
      );
  }
});

it('counts repeated denials in totals and rows', async () => {
  const denial = { decision: 'deny', reason: 'POLICY_DENIED' } as const;
  await log.append(draftOf('api', denial));
  await log.append(draftOf('api', { ...denial, kind: 'refusals', detail: { count: 40 } }));
  expect(await text(DETAILS[0])).toMatch(/Denials:\*\* 41.*\| 41 \|.*repeats.*\| 40 \|/s);
  for (const address of ['/workload', '/key', DETAILS[1]]) expect(await text(address)).toContain('| 41 |');
  expect(await text('/search?decision=deny')).toContain('2 matching entries, for 41 requests');
});

it('pages through every match once, and keeps the total', async () => {
  await Promise.all(Array.from({ length: 120 }, () => log.append(draftOf('api'))));
  const leaves: number[] = [];
  for (let href = '/search?kind=key-use&key=&field=operation&value=sign'; href; ) {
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
  ['/workload?id=--help', 'not a SPIFFE ID'],
  ['/key?name=a/*', 'not a key name'],
  ['/finding?id=F-1', 'no finding'],
  ['/impact?credential=package.json', 'a SHA-256 in hex'],
  ['/impact?measurement=pcr0', 'ISSUER:NAME=VALUE'],
])('explains the error in %s', async (address, why) => {
  await expect(show(address)).rejects.toMatchObject({ exitCode: 2, message: expect.stringContaining(why) });
});

it('puts the actions for a measurement first, quoted for the shell', async () => {
  for (const pcr0 of [PCR, "it's $(x)"]) {
    const attested = { evidence: [{ issuer: 'nitro', claims: { pcr0 } }] };
    await log.append({ ...signatureDraft('api', pcr0), attested });
  }
  expect(await text(`/impact?measurement=nitro:pcr0=0x${PCR}`)).toMatch(
    /1 key use is affected.*What to do.*freeze claim nitro:pcr0=abab.*keys rotate payments\/jwt.*Affected keys/s,
  );
  const commands = partsOf(await show("/impact?kind=measurement&name=nitro:pcr0=it's $(x)"))
    .flatMap(({ command }) => command ?? [])
    .join('\n');
  expect(commands).toContain(String.raw`lastmile freeze claim 'nitro:pcr0=it'\''s $(x)' --reason`);
  expect(commands).toContain(String.raw`--issuer nitro --claim 'pcr0=it'\''s $(x)' --since`);
});

it('shows a freeze, a related freeze, and a role that cannot read freezes', async () => {
  answers['ListFreezes'] = { freezes: [{ kind: 'workload', subject: `${API}2` }] };
  expect(await text(DETAILS[0])).toMatch(/Not frozen.*lastmile freeze workload/s);
  answers['ListFreezes'] = { freezes: [{ kind: 'trust-domain', subject: 'example.org' }] };
  expect(await text(DETAILS[0])).toMatch(/is frozen.*Restricted/s);
  answers = { GetAccess: { frozen: [{ kind: 'workload', subject: API }] } };
  expect(await text(DETAILS[0])).toMatch(/Frozen.*lastmile unfreeze workload/s);
  answers = {};
  expect(await text(DETAILS[0])).toMatch(/cannot list findings.*Unknown/s);
});

it('shows a finding with its cited entries, and says if one is missing', async () => {
  const { leafIndex } = await log.append(draftOf('api', { operation: 'decrypt' }));
  addFinding({ leaves: [leafIndex, 999] });
  expect(await text('/finding?id=F-9')).toMatch(
    /some cited entries.*findings acknowledge F-9.*F-9: canary.*Cited entries.*decrypt/s,
  );
});

it('tells a signed file, a signature over other content and an unknown file apart', async () => {
  const input = { kind: 'message', bytes: 4, sha256: hash('sha256', 'text', 'base64url') };
  const signature = 's'.repeat(256);
  await log.append({ ...signatureDraft('api', signature), input });
  const encoded = Buffer.from(signature).toString('base64url');
  expect(await text('/find', {}, fileOf('text'))).toMatch(/Made here.*example.org\/api/s);
  expect(await text('/find', {}, fileOf(encoded))).toContain('Made here');
  expect(await text('/find', {}, fileOf(`e30.e30.${encoded}`))).toContain('Other content');
  expect(await text('/find', {}, fileOf('unknown'))).toContain('has no record');
});
