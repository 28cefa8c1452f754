import { afterEach, beforeEach, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { countAll } from '../../audit/query/queries.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { renderMarkdown } from '../../evidence/document/markdown.ts';
import { filterIn } from './entry-links.ts';
import { overview } from './overview.ts';

const THIEF = 'spiffe://example.org/thief';
const HOUR = 3_600_000;
let fixture: AuditLogFixture;
let log: Awaited<ReturnType<AuditLogFixture['open']>>;
let answers = Object.create(null);

beforeEach(async () => {
  fixture = new AuditLogFixture();
  log = await fixture.open();
  answers = {
    ListFindings: { findings: [], state: 'running', problems: [], otherOrigins: [], learningUntil: '' },
    ListTokens: { tokens: [] },
    ListRotations: { rotations: [] },
  };
});
afterEach(() => fixture.close());

function show(coverage = {}, hours = 24) {
  const queries = log.reader.queries({});
  const call = async (name) =>
    answers[name] ?? Promise.reject(new LastmileError('POLICY_DENIED', `no ${name}`, { performed: 'no' }));
  const end = fixture.clock.now() + 1;
  return overview({
    client: { admin: call, audit: call },
    log: { ...queries, count: async (...args) => ({ ...(await queries.count(...args)), ...coverage }) },
    period: { since: new Date(end - hours * HOUR).toISOString(), until: new Date(end).toISOString() },
    params: new URLSearchParams(),
  });
}

it('shows an empty log as empty', async () => {
  const text = renderMarkdown(await show());
  expect(text).toMatch(/No activity.*No open findings.*No key was used.*No rotation/s);
  expect(text).not.toContain('incomplete');
});

it.each([24, 7 * 24, 90 * 24])(
  'links each count in a %i-hour overview to a search that matches exactly the counted entries',
  async (hours) => {
    await log.append(draftOf('old'));
    fixture.clock.jump((hours + 0.1) * HOUR);
    for (const decision of ['allow', 'allow', 'deny', 'allow'] as const) {
      fixture.clock.jump((hours / 5) * HOUR);
      await log.append(draftOf('api', { decision }));
      await log.append(draftOf('auditor', { kind: 'method', operation: 'Audit.Count' }));
      await log.append(draftOf('waiting', { reason: 'APPROVAL_REQUIRED', performed: 'no' }));
    }
    const blocks = (await show({}, hours)).sections.flatMap((section) => section.blocks);
    const counts = blocks.flatMap((block): { href?; value }[] => {
      if (block.type === 'stats') return block.stats.slice(0, 2);
      if (block.type === 'bars') return [...block.bars];
      return block.type === 'timeline'
        ? block.intervals.map(({ href, values }) => ({ href, value: values[0]! + values[1]! }))
        : [];
    });
    expect(counts.map(({ value }) => value).filter(Boolean)).toEqual([3, 1, 1, 1, 1, 1, 3, 3]);
    for (const { href, value } of counts) {
      const params = new URLSearchParams(href.split('?')[1]);
      const filter = { ...filterIn(params), since: params.get('since')!, until: params.get('until')! };
      expect((await countAll(log.reader.queries({}), filter, [])).total).toBe(value);
    }
  },
);

it.each([
  [{ start: { prunedBefore: 9 } }, 'were pruned'],
  [{ start: { restoredAt: '2999-01-01T00:00:00.000Z' } }, 'created by a restore'],
  [{ start: { losses: [{ leaf: 7, since: '', until: '2999-01-01T00:00:00.000Z' }] } }, 'may be lost'],
  [{ scoped: true }, 'only part of the log'],
  [{ otherOrigins: ['example.org/b'] }, 'example.org/b'],
])(
  "marks the console's overview as incomplete, with the reason, if the audit query reports the missing data %j",
  async (coverage, why) => {
    expect((await show(coverage)).gaps).toEqual([expect.stringContaining(why)]);
  },
);

it("the overview counts every denied key use, even if one audit entry summarises many, but not the console's own denied queries", async () => {
  const denied = { decision: 'deny' } as const;
  await log.append(draftOf('api', denied));
  await log.append(draftOf('api', { ...denied, kind: 'refusals', detail: { count: 99 } }));
  await log.append(
    draftOf('auditor', { ...denied, kind: 'refusals', operation: 'Admin.ListTokens', detail: { count: 5 } }),
  );
  const document = await show();
  expect(renderMarkdown(document)).toMatch(/Denials:\*\* 100 .*\| 0 \| 100 \|/s);
  expect(JSON.stringify(document).replace(/%[0-9A-F]{2}/g, (code) => decodeURIComponent(code))).toContain(
    'kind=key-use&kind=refusals&decision=deny&where={"not":{"anyOf":[{"operation":["Admin.ListTokens"]}]}}',
  );
});

it('shows a permission error only in the panel whose API call was denied, and still renders the others', async () => {
  answers = { ListRotations: answers.ListRotations };
  expect(renderMarkdown(await show())).toMatch(
    /findings:\*\* –.*role: no ListFindings.*role: no ListTokens.*No rotation/s,
  );
});

it('warns when anomaly detection is off or lagging instead of showing zero findings', async () => {
  answers.ListFindings.state = 'off';
  expect(renderMarkdown(await show())).toMatch(/findings:\*\* –.*Anomaly detection is off/s);
  Object.assign(answers.ListFindings, { state: 'stalled', problems: ['the detector is behind'] });
  expect((await show()).gaps).toEqual(['the detector is behind']);
});

it('the overview shows findings, token problems and paused rotations, each with a suggested CLI command', async () => {
  const at = new Date(fixture.clock.now()).toISOString();
  answers.ListFindings.findings = [
    { id: 'F-7', signal: 'canary', workload: 'w', text: 'why', firstAt: at, lastAt: at, leaves: [] },
  ];
  answers.ListTokens.tokens = [
    {
      name: 'a',
      state: 'down',
      model: 'm',
      advice: 'check the cable',
      unusableKeys: [],
      marks: ['sign with k@1'],
    },
  ];
  answers.ListRotations.rotations = [{ key: 'a b', step: 'activate', paused: true }];
  expect(renderMarkdown(await show())).toMatch(
    /F-7: canary.*lastmile findings show F-7.*check the cable.*a: fails to sign with k.*lastmile tokens list.*rotation resume 'a b' --reason/s,
  );
});

it('the overview shows compromised keys, misuse and freezes first, and says whether the misuse is contained', async () => {
  const lead = async () => renderMarkdown(await show()).split('Denials')[0];
  const at = new Date(fixture.clock.now()).toISOString();
  const finding = {
    id: 'F-7',
    signal: 'canary',
    severity: 'alert',
    workload: THIEF,
    leaves: [],
    text: 'why',
    firstAt: at,
    lastAt: at,
  };
  answers.ListFindings.findings = [{ ...finding, signal: 'first-use', severity: 'notice' }];
  expect(await lead()).not.toContain('misuse');
  answers.ListFindings.findings = [finding];
  await log.append(draftOf('thief', { operation: 'decrypt', version: 1 }));
  expect(await lead()).toContain('cannot read the active freezes');
  answers.ListFreezes = { freezes: [] };
  expect(await lead()).toMatch(/Suspected misuse.*thief.*Not contained/);
  await log.append(draftOf('operator', { kind: 'freeze', detail: { what: 'workload', whom: THIEF } }));
  expect(renderMarkdown(await show({ scoped: true }))).toContain('does not show whether this is contained');
  answers.ListFreezes = { freezes: [{ kind: 'workload', subject: THIEF }] };
  answers.ListFindings.findings = [{ ...finding, acknowledged: true, misuse: true }];
  for (const operation of ['Admin.CompromiseKeyVersion', 'Admin.Unfreeze'])
    await log.append(draftOf('operator', { kind: 'method', operation, performed: 'yes' }));
  expect(await lead()).toMatch(
    /compromised.*payments.jwt.*Confirmed misuse.*Contained at the broker.*Frozen now.*thief.*lifted in this period: 1/s,
  );
  expect(renderMarkdown(await show())).toContain('No open findings');
});

it('mentions a frozen credential only in the period of its freeze, never in red, and omits cut-offs', async () => {
  const since = new Date(fixture.clock.now()).toISOString();
  answers.ListFreezes = {
    freezes: ['credential', 'cut-off'].map((kind) => ({ kind, subject: kind, since })),
  };
  const notices = async () => (await show()).sections[0].blocks.filter(({ type }) => type === 'notice');
  expect(await notices()).toMatchObject([{ tone: 'warning' }]);
  fixture.clock.jump(25 * HOUR);
  expect(await notices()).toEqual([]);
});

it('opens with the emergency access of the period', async () => {
  const emergency = { rule: 'urgent', inputs: { breakGlass: true }, callerContext: { reason: 'outage' } };
  await log.append(draftOf('api'));
  expect(renderMarkdown(await show())).not.toContain('Emergency access');
  await log.append(draftOf('thief', { ...emergency, performed: 'yes' }));
  expect(renderMarkdown(await show())).toMatch(/Emergency access was used in this period: .* by .*thief/);
});
