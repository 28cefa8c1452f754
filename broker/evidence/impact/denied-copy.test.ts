/** Replays the theft of a tied workload's credential, and reads the periodic report and the console's overview. */

import { hash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { spread } from '../../../test/fakes/audit/spread-history.ts';
import { mergedLog } from '../../audit/query/multi-log.ts';
import { periodicScreen } from '../../cli/reports/periodic/periodic-screen.ts';
import { headline } from '../../console/views/headline.ts';
import { plainText } from '../document/builders.ts';
import { gatherPeriod } from '../reports/periodic/periodic.ts';

const API = 'spiffe://example.org/api';
const ALL_TIME = { since: '2000-01-01T00:00:00.000Z', until: '2100-01-01T00:00:00.000Z' };
const KEY = hash('sha256', 'the key');
const CALLER = { credential: hash('sha256', 'the certificate'), credentialKey: KEY };
const HOME = '10.1.0.2:4000';
const THIEF = '10.2.0.2:4000';

const own = (operation, detail) => ({
  kind: 'log',
  subject: 'lastmile',
  decision: 'allow',
  operation,
  detail,
});
const signed = (peer) => draftOf('api', { operation: 'sign', version: 1, performed: 'yes', peer, ...CALLER });
const denied = (peer, more) =>
  draftOf('api', { operation: 'sign', decision: 'deny', reason: 'POLICY_DENIED', peer, ...CALLER, ...more });
const ELSEWHERE = { detail: { wrongNetwork: 'sole-cause' } };
const operate = (kind, operation, detail, more = {}) =>
  draftOf('operator', { kind, operation, performed: 'yes', detail: { why: 'INC-1', ...detail }, ...more });
const freeze = (what, whom) => operate('freeze', 'Admin.Freeze', { what, whom, isAdministrator: false });
const alert = (signal, leaves) =>
  own('anomaly.finding', { id: signal, signal, severity: 'alert', workload: API, leaves });

const DENIAL = own('network.denial', { workload: API, requested: 'sign', peer: THIEF, ...CALLER });
/** The denial follows the two entries that open the log. */
const THEFT = [DENIAL, signed(HOME), alert('wrong-network', [2])];
const FREEZE = freeze('credential', KEY);

/** The denial and its finding are in the first log, and all other entries in the last. */
async function answersTo(history, origins) {
  const logOf = (i) => (history[i].kind === 'log' ? 0 : origins.length - 1);
  await using one = await spread(history, origins, logOf);
  const report = await gatherPeriod(one.logs, ALL_TIME, one.now);
  const screen = periodicScreen({ ...report, detector: 'on', overdueRotations: {} });
  const firstAt = report.findings[0].firstAt;
  const findings = history
    .filter(({ operation }) => operation === 'anomaly.finding')
    .map(({ detail }) => ({ ...detail, firstAt }));
  const client = { admin: async () => ({ freezes: [] }) };
  const blocks = await headline({ client, log: mergedLog(one.logs), period: ALL_TIME }, findings);
  const banner = blocks.find(({ text }) => plainText(text).startsWith('Suspected misuse'));
  const [{ verdict, containment }] = report.containment;
  expect(plainText(banner.text)).toContain(String(containment));
  return {
    verdict,
    text: String(containment),
    steps: screen.lists[0].items.join('\n'),
    link: banner.text.at(-1).text,
  };
}

describe.each([[['a']], [['a', 'b']]])('a copy that only its address stopped, in the logs %j', (origins) => {
  const AS_WORKLOAD = {
    verdict: 'not-contained',
    text: expect.stringContaining('an affected key is not withdrawn'),
    steps: expect.stringContaining('audit impact --workload'),
    link: 'Impact',
  };

  it('is not contained while its credential works, and no step stops the original or withdraws its key', async () => {
    const { steps, ...rest } = await answersTo(THEFT, origins);
    expect(rest).toEqual({
      verdict: 'not-contained',
      text: `Not contained: credential ${KEY} is not frozen.`,
      link: 'Findings',
    });
    expect(steps).toContain('findings list --all');
    expect(steps).not.toContain('audit impact');
  });

  it('is not called contained once its credential is frozen, because it may have been used elsewhere', async () => {
    expect(await answersTo([...THEFT, FREEZE], origins)).toMatchObject({
      verdict: 'unknown',
      text: expect.stringContaining('is frozen. The log does not show whether'),
      steps: expect.stringContaining('--count-by peer'),
    });
  });

  describe('and a second credential, which raises no finding while the first is open', () => {
    const SECOND = { credentialKey: hash('sha256', 'the next key') };

    it('is not contained if that was denied elsewhere too', async () => {
      const history = [...THEFT, FREEZE, denied(THIEF, { ...SECOND, ...ELSEWHERE })];
      expect(await answersTo(history, origins)).toMatchObject({
        verdict: 'not-contained',
        text: `Not contained: credential ${SECOND.credentialKey} is not frozen.`,
      });
    });

    it('does not suspect it for a denial inside the networks', async () => {
      const { verdict } = await answersTo([...THEFT, FREEZE, denied(HOME, SECOND)], origins);
      expect(verdict).toBe('unknown');
    });
  });

  it("names the finding's steps although another workload's copy is already frozen", async () => {
    const workload = 'spiffe://example.org/web';
    const other = { ...DENIAL.detail, workload, credentialKey: hash('sha256', 'another key') };
    const finding = { ...alert('wrong-network', [3]).detail, id: 'second', workload };
    const history = [
      DENIAL,
      own('network.denial', other),
      ...THEFT.slice(1),
      own('anomaly.finding', finding),
    ];
    await using one = await spread([...history, FREEZE], origins, () => 0);
    const report = await gatherPeriod(one.logs, ALL_TIME, one.now);
    expect(report.containment.map(({ verdict }) => verdict)).toEqual(['unknown', 'not-contained']);
    const { lists } = periodicScreen({ ...report, detector: 'on', overdueRotations: {} });
    expect(lists[0].items.join('\n')).toMatch(/findings list --all.*--count-by peer/s);
  });

  it('is contained once the workload is frozen and its key is withdrawn', async () => {
    const settings = { version: 1, state: 'compromised' };
    const withdraw = operate('method', 'Admin.CompromiseKeyVersion', { settings }, { version: 1 });
    const { verdict } = await answersTo([...THEFT, freeze('workload', API), withdraw], origins);
    expect(verdict).toBe('contained');
  });

  it.each([
    ['a use from the same address', [...THEFT, signed('10.2.0.2:4001'), FREEZE]],
    [
      'a use from an address that was denied later',
      [...THEFT, signed('10.2.0.3:4000'), denied('10.2.0.3:4001', ELSEWHERE), FREEZE],
    ],
    ['an alert of another kind', [...THEFT, alert('canary', [2]), FREEZE]],
    ['a denial that cannot be read', [...THEFT, alert('wrong-network', [99]), FREEZE]],
  ])("counts every use as the thief's after %s", async (_what, history) => {
    expect(await answersTo(history, origins)).toEqual(AS_WORKLOAD);
  });
});
