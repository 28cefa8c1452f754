import { hash } from 'node:crypto';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../test/fakes/audit/audit-log-fixture.ts';
import { History } from '../audit/history/history.ts';
import { failureReportOf } from '../cli/shared/failure.ts';
import { LastmileError } from '../client/transport/errors.ts';
import { renderPage } from './page.ts';

const id = (path: string) => `spiffe://example.org/${path}`;
const PAYMENTS = id('ns/payments/sa/api');
const BILLING = id('ns/billing/sa/api');
const CREDENTIAL = 'abcdef12'.repeat(8);
const SSH_KEY = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea';
const policyWith = (rule: string, approver: string) =>
  Buffer.from(`version: 1
approvers: [{ id: ${approver}, keys: [{ method: sshsig, publicKey: '${SSH_KEY}' }] }]
rules: [{ id: ${rule}, workloads: ['${id('idle')}'], keys: [planned/key], operations: [sign] }]
`);
const ACTIVE = policyWith('idle-rule', 'anna');
const EARLIER = policyWith('removed-rule', 'former');
const fixture = new AuditLogFixture();
let log: Awaited<ReturnType<AuditLogFixture['open']>>;

beforeAll(async () => {
  log = await fixture.open();
  const own = { subject: 'lastmile', decision: 'allow' };
  for (const serial of ['old-b', 'new-b']) {
    const tokens = [
      { name: 'a', serial: '3f1c2a' },
      { name: 'b', serial },
    ];
    await log.append({ ...own, kind: 'software-generation', operation: 'start', detail: { tokens } });
  }
  for (const policy of [EARLIER, ACTIVE]) {
    await log.append({
      ...own,
      kind: 'policy',
      operation: 'activate',
      policy: `sha256:${hash('sha256', policy)}`,
    });
  }
  for (const token of ['3f1c2a', 'old-b', 'new-b']) {
    const attempts = [{ token, outcome: 'ok', performed: 'yes', micros: 1 }];
    await log.append(draftOf('ns/payments/sa/api', { version: 1, attempts, credential: CREDENTIAL }));
  }
  await log.append(
    draftOf('ns/billing/sa/api', { key: 'billing/jwt', callerContext: { reason: 'padded ' } }),
  );
  await log.append(
    draftOf('ns/billing/sa/api', { key: 'decoy/root', decision: 'deny', reason: 'POLICY_DENIED' }),
  );
  vi.setSystemTime(fixture.clock.now() + 1000);
});
afterAll(async () => {
  vi.useRealTimers();
  await fixture.close();
});

async function call(method, { policyHash }) {
  if (method !== 'GetAccess')
    throw new LastmileError('POLICY_DENIED', `no \`${method}\``, { performed: 'no' });
  const frozen = [{ kind: 'workload', subject: id('frozen-early') }];
  const now = new Date().toISOString();
  return {
    policy: policyHash ? EARLIER : ACTIVE,
    abilities: [],
    administrators: [],
    granted: [],
    frozen,
    now,
  };
}

const whole = () => [{ origin: '', log: log.reader.queries({}) }];
const scoped = () => [
  { origin: '', log: log.reader.queries({ inScope: ({ subject }) => subject === BILLING }) },
];
function pruned() {
  const queries = log.reader.queries({});
  const start = { prunedBefore: 9, retainedSince: '2020-01-01T00:00:00.000Z' };
  const page = async (...query) => ({ ...(await queries.page(...query)), start });
  const count = async (...query) => ({ ...(await queries.count(...query)), start });
  return [{ origin: '', log: { page, count } }];
}

const decoded = (html: string) => html.replaceAll(/&#(\d+);/g, (_, code) => String.fromCodePoint(code));
const textOf = (html: string) => decoded(html.replaceAll(/<[^>]*>/g, ''));
const linksIn = (html: string) =>
  new Map(
    [...html.matchAll(/<a href="\.([^"]*)"[^>]*>(.*?)<\/a>/g)].map(([, to, text]) => [
      textOf(text),
      decoded(to),
    ]),
  );

async function open(address: string, logs = whole(), answer = call) {
  const client = { admin: answer, audit: answer, approvals: answer };
  const backend = {
    withClient: (use) => use(client, new History(logs)),
    failureOf: failureReportOf,
    commandOptions: {},
  };
  const { pathname, searchParams } = new URL(address, 'http://console');
  const { status, body } = await renderPage(backend, pathname, searchParams);
  const main = /<main.*<\/main>/s.exec(body)![0];
  const [, invalid = '', error = ''] = /<div class="invalid">(.*?)(<p .*?<\/p>)/.exec(main) ?? [];
  const typed = /value="([^"]*)"(?: selected| placeholder)/.exec(invalid)?.[1];
  return {
    status,
    main,
    text: textOf(main),
    links: linksIn(main),
    tabs: linksIn(/<nav aria-label="Views">.*?<\/nav>/.exec(body)![0]),
    field: {
      name: /name="([^"]*)"/.exec(invalid)?.[1],
      value: typed && decoded(typed),
      error: textOf(error),
    },
    /** Returns the address that the page's last form submits after these changes. */
    submit(changes: Record<string, string> = {}): string {
      const [, action, form] = [...main.matchAll(/<form action="\.([^"]*)">(.*?)<\/form>/g)].at(-1)!;
      const controls = [
        ...form.matchAll(
          /<input type="(\w+)" name="([^"]*)" value="([^"]*)"|<select name="([^"]*)".*?value="([^"]*)" selected/g,
        ),
      ];
      const pairs = controls.map(([, type, ...parts]) => {
        const [name, value] = parts.filter((part) => part !== undefined).map(decoded);
        return [name, type === 'hidden' ? value : (changes[name] ?? value)];
      });
      return `${action}?${new URLSearchParams(pairs)}`;
    },
  };
}

it.each([
  ['token=a', '1 matching entry'],
  ['field=token&value=b', '2 matching entries'],
  ['token=new-b', '1 matching entry'],
  ['workload=payments', '3 matching entries'],
  ['workload=billing/sa/api', '2 matching entries'],
  ['key=payments/jwt@1', '3 matching entries'],
  ['key=payments/jwt, billing/jwt', '4 matching entries'],
  ['credential=abcdef12abcd…', '3 matching entries'],
  ['key=%C2%A0%E2%80%8B payments/jwt%EF%BB%BF%09', '3 matching entries'],
  ['contextReason=padded%20', '1 matching entry'],
  ['key=decoy/root', '1 matching entry'],
  ['rule=removed-rule', '0 matching entries'],
  ['approver=former', '0 matching entries'],
  ['workload=approver/anna', '0 matching entries'],
  [`workload=${id('idle')}`, '0 matching entries'],
  ['reason=RATE_LIMITED&operation=decrypt', '0 matching entries'],
])('Search resolves %s, and finds %s', async (query, heading) => {
  expect((await open(`/search?${query}`)).main).toContain(`<h2>${heading}`);
});

const MISSPELT = [
  ['/search?key=payments/jtw', 'key', 'payments/jwt', '3 matching'],
  ['/search?key=jwt&workload=payments', 'key', 'billing/jwt', '0 matching'],
  ['/search?workload=paymnets', 'workload', PAYMENTS, '3 matching'],
  [`/search?onBehalfOf=${id('idel')}`, 'onBehalfOf', id('idle'), '0 matching'],
  ['/search?workload=approver/ana', 'workload', 'anna', '0 matching'],
  ['/search?field=token&value=3f1c2b', 'token', '3f1c2a', '1 matching'],
  ['/search?rule=idle-rul', 'rule', 'idle-rule', '0 matching'],
  ['/search?approver=ana', 'approver', 'anna', '0 matching'],
  ['/search?operation=sing', 'operation', 'sign', '5 matching'],
  ['/search?reason=policy_denied', 'reason', 'POLICY_DENIED', '1 matching'],
  ['/key?name=payments/jtw', 'name', 'payments/jwt', 'Who uses it'],
  ['/key?name=*/jwt', 'name', 'payments/jwt', 'Who uses it'],
  [`/workload?id=${id('ns/payments/sa/apj')}`, 'id', PAYMENTS, 'Key uses3'],
  ['/workload?id=api', 'id', BILLING, 'Key uses1'],
  ['/impact?kind=key&name=payments/jtw@1', 'name', 'payments/jwt', 'payments/jwt@1 is compromised'],
  ['/impact?workload=api', 'name', PAYMENTS, `${PAYMENTS} is compromised`],
  ['/impact?token=c', 'name', 'b', 'b is compromised'],
];

it.each(MISSPELT)(
  '%s shows no figure, and links the name beside the field %s to %s',
  async (address, name, meant, then) => {
    const page = await open(address);
    expect(page.field).toMatchObject({ name, error: expect.stringContaining(meant) });
    expect(page.text).not.toMatch(/matching entr|Key uses|affected/);
    expect((await open(page.links.get(meant))).text).toContain(then);
  },
);

it('gives no plain zero if the lookup itself fails', async () => {
  const busy = () => Promise.reject(new LastmileError('BUSY', 'try again', { performed: 'no' }));
  expect((await open('/search?key=payments/jtw', whole(), busy)).text).toContain('could not be looked up');
});

it('lists every workload that a short name may stand for, and says which one it took if there is only one', async () => {
  expect((await open('/search?workload=api')).field.error).toBe(
    `api matches 2 names. Choose: ${BILLING}, ${PAYMENTS}`,
  );
  for (const address of ['/workload?id=payments', '/impact?kind=workload&name=payments']) {
    expect((await open(address)).text).toContain(`payments stands for ${PAYMENTS}.`);
  }
});

it.each([
  ['/search?key=nothing/alike', 'The broker has never known a key named nothing/alike.'],
  ['/search?key=paymnets/*', 'never known a key that matches paymnets/*'],
  ['/search?key=payments/jwt@7', 'No audit entry has the version payments/jwt@7.'],
  ['/search?issuer=github', 'No audit entry has the issuer github.'],
  ['/search?credential=999999', 'starts with 999999'],
  ['/workload?id=--help', 'never known a workload named --help'],
])('%s gets no zero, although no name resembles it', async (address, error) => {
  const page = await open(address);
  expect(page.field.error).toContain(error);
  expect(page.text).not.toContain('matching');
});

it('lists the entries of one name, and says that its alternative is unknown', async () => {
  const { text } = await open('/search?key=billing/jwt&key=payments/jtw');
  expect(text).toMatch(/never known a key named payments\/jtw.*1 matching entry/s);
});

it.each(['/key?name=planned/key', '/key?name=decoy/root', `/workload?id=${id('frozen-early')}`])(
  '%s shows its page with a warning, because a rule, a request or a freeze has the unknown name',
  async (address) => {
    expect((await open(address)).text).toMatch(/has never known.*Key uses/s);
  },
);

it.each(['/search?key=payments/jtw', '/key?name=payments/jtw'])(
  '%s gets its suggestion from a pruned log too, without "never"',
  async (address) => {
    const { field, text } = await open(address, pruned());
    expect(field.error).toMatch(/^The audit log is incomplete.*Did you mean payments\/jwt\?$/);
    expect(text).toContain('pruned');
  },
);

it('shows a key that only the broker still knows', async () => {
  const origin = { createdAt: '2020-01-01T00:00:00.000Z', provenance: 'generated' };
  const versions = [{ version: 1, state: 'destroyed', algorithms: [], replicas: [], ...origin }];
  const answer = async (method, request) => (method === 'GetKey' ? { versions } : call(method, request));
  expect((await open('/key?name=long/gone', pruned(), answer)).text).toContain('destroyed');
});

it.each(['/workload?id=', '/search?workload=', '/impact?workload='])(
  '%s tells a scoped role the same about a hidden workload as about an unknown one',
  async (address) => {
    const unknown = id('ns/payments/sa/xyz');
    const hidden = await open(address + PAYMENTS, scoped());
    expect(hidden.text).toContain("outside your role's scope");
    expect(hidden.text).not.toMatch(/spelling|never known|0 matching/);
    expect((await open(address + unknown, scoped())).text.replaceAll(unknown, PAYMENTS)).toBe(hidden.text);
  },
);

it('suggests to a scoped role only the names in its scope', async () => {
  expect((await open('/workload?id=api', scoped())).text).toContain(`api stands for ${BILLING}`);
  expect((await open('/workload?id=idel', scoped())).text).not.toContain('idle');
});

it("offers each member's log for an entry whose address names none of them", async () => {
  const logs = ['example.org/a', 'example.org/b'].map((origin) => ({ origin, log: log.reader.queries({}) }));
  for (const address of ['/entry?leaf=4', '/entry?leaf=4&log=b']) {
    const { links } = await open(address, logs);
    expect((await open(links.get('example.org/b'), logs)).text).toContain('Entry #4 of example.org/b');
  }
});

it.each([
  ['/search?key=a b&workload=payments', 'key', 'a b', 'key must be a key name'],
  ['/search?field=peer&value=10.0.0', 'peer', '10.0.0', 'an IP address'],
  ['/search?decision=maybe', 'decision', 'maybe', 'allow or deny'],
  ['/search?colour=red', 'colour', 'red', 'colour is not a field'],
  ['/search?where={', 'where', '{', 'not a valid filter'],
  ['/workload?id=a b', 'id', 'a b', 'a b is not a SPIFFE ID'],
  ['/key?name=<b>`x`', 'name', '<b>`x`', '<b>`x` is not a key name'],
  ['/impact?kind=peer&name=nowhere', 'name', 'nowhere', 'this field takes the IP address'],
  ['/impact?kind=measurement&name=pcr0', 'name', 'pcr0', 'ISSUER:NAME=VALUE, not pcr0'],
  ['/key?name=payments/jwt&since=yesterday', 'since', 'yesterday', 'yesterday is not a valid time'],
  ['/?until=soon', 'until', 'soon', 'soon is not a valid time'],
  ['/?period=weekly', 'since', 'weekly', 'weekly is not a valid time'],
  ['/?since=2026-02-01&until=2026-01-01', 'since', '2026-02-01', 'not before its end'],
])('%s keeps its form, with the message beside the field %s', async (address, name, value, error) => {
  const page = await open(address);
  expect(page).toMatchObject({ status: 400, field: { name, value, error: expect.stringContaining(error) } });
  expect(page.field.error).not.toContain('--');
});

it('keeps the other fields of a form with an error, so that correcting one is enough', async () => {
  const page = await open('/search?key=a b&workload=payments&field=token&value=b');
  expect((await open(page.submit({ key: 'payments/jwt' }))).text).toContain('2 matching entries');
  const period = await open('/workload?id=payments&since=yesterday');
  expect((await open(period.submit({ since: ' 2h ' }))).text).toContain('Key uses3');
});

it.each([
  ['/search?kind=key-use&kind=refusals', { kind: 'policy' }, '2 matching'],
  ['/search?kind=policy&kind=refusals', {}, '2 matching'],
  ['/search?operation=sign', { value: 'activate' }, '2 matching'],
  ['/search', { value: 'activate' }, '2 matching'],
])('a new choice on %s replaces the earlier one: %j', async (address, changes, heading) => {
  expect((await open((await open(address)).submit(changes))).main).toContain(`<h2>${heading}`);
});

it("Impact assesses the form's choice, and not a leftover of the address", async () => {
  const { text } = await open(`/impact?workload=${BILLING}&kind=key&name=payments/jwt`);
  expect(text).toContain('payments/jwt is compromised');
});

it.each([
  ['/search', 'kind = key-use'],
  ['/search?token=3f1c2a', 'token = a'],
  ['/search?where={"token":["old-b"]}', 'token = b (old-b)'],
  [
    '/search?kind=&since=2020-01-01&until=2020-01-02',
    'time from 2020-01-01 00:00 UTC to 2020-01-02 00:00 UTC',
  ],
])('%s shows the filter %j, and removing it leaves none', async (address, filter) => {
  const { text, links } = await open(address);
  expect(text).toContain(`${filter} Remove`);
  expect((await open(links.get('Remove'))).text).toContain(`${log.size} matching entries`);
});

it.each([
  ['/', '/'],
  ['/?period=7d', '/?period=7d'],
  ['/?since=90d&until=', '/?period=90d'],
])('after following a figure of %s, the tab opens the present at %s', async (address, overview) => {
  const figure = await open((await open(address)).links.get('4'));
  expect(figure.text).toContain('4 matching entries');
  expect(figure.tabs.get('Overview')).toBe(overview);
});

it.each(['since=yesterday', 'period=weekly', 'period=99999d', 'period=2020-01-01', 'since=2020-01-01'])(
  'no tab keeps %s, and a view without a period ignores it',
  async (query) => {
    expect([...(await open(`/?${query}`)).tabs.values()].join()).not.toContain('?');
    const entry = await open(`/entry?leaf=${log.size - 1}&${query}`);
    expect((await open(entry.links.get(BILLING))).status).toBe(200);
  },
);

it('shows code instead of backticks in errors, gaps and panels', async () => {
  const failing = () =>
    Promise.reject(new LastmileError('BROKER_UNREACHABLE', 'no `x`', { performed: 'no' }));
  expect((await open('/alarms', whole(), failing)).main).toMatch(
    /<code>x<\/code>.*<code>lastmile serve<\/code>/,
  );
  const queries = log.reader.queries({});
  const count = async (...query) => ({ ...(await queries.count(...query)), otherOrigins: ['example.org/b'] });
  const { main } = await open('/', [{ origin: '', log: { page: queries.page.bind(queries), count } }]);
  expect(main).toContain('<code>controls</code>');
  expect(main).not.toContain('`');
});
