import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { alarm, needsPerson } from '../../common/alarms/alarm.ts';
import { ALARM_KINDS } from '../../common/alarms/kinds/table.ts';
import { TOKEN_RISKS } from '../config/accepted-risks.ts';
import { changesBetween } from '../config/changes.ts';
import { parseConfig } from '../config/config.ts';
import { authenticationSettings, checkGovernedSettings } from '../config/governed-settings.ts';
import { compareSettings } from '../config/security-drift.ts';
import { securitySettings } from '../config/security-settings.ts';
import { settingAt } from '../config/setting-tree.ts';
import { acceptanceAlarms } from '../wiring/acceptance-alarms.ts';
import { withAcceptedRisks } from './accepted-risks.ts';

function config(risks, names = ['a', 'b']) {
  const tokens = names.map((name) => ({ name, module: '/m.so', label: name, pin: { file: 'pin' } }));
  const text = JSON.stringify({ ...parse(SMALLEST_CONFIG), tokens, accepted_risks: risks });
  return parseConfig(Buffer.from(text), { file: '/nowhere/lastmile.yaml' });
}

const raised = (id, ...about) => alarm(id, { about, summary: id, remedy: [{ untilMs: 1 }] });
const software = (reasons) => ({ 'token-not-hardware': reasons });
const ALL = {
  'log-not-witnessed': 'why',
  'shared-user': 'why',
  'backup-old': 'why',
  'token-without-usage-log': { a: 'why' },
  ...software({ a: 'why' }),
  'pin-old': { a: 'why' },
};

it('accepts exactly the kinds that are marked as acceptable', () => {
  const { acceptedRisks } = config(ALL);
  for (const [id, kind] of Object.entries(ALARM_KINDS)) {
    const one = raised(id, 'a');
    if ('isAcceptable' in kind) {
      expect(withAcceptedRisks([one], acceptedRisks)).toEqual([{ ...one, accepted: 'why' }]);
      const [{ remedy }] = withAcceptedRisks([one], undefined);
      expect(remedy).toMatchObject([{ untilMs: 1 }, { when: 'you accept this risk' }]);
      expect(settingAt(remedy[1].setting)).toBeDefined();
    } else {
      expect(withAcceptedRisks([one], { ...acceptedRisks, [id]: 'why' })).toEqual([one]);
      expect(() => config({ [id]: 'why' })).toThrow(`\`${id}\` cannot be accepted`);
    }
  }
});

it('accepts a risk only for the named token', () => {
  const alarms = [['a'], ['b'], ['constructor'], ['a', 'b'], []].map((about) =>
    raised('token-not-hardware', ...about),
  );
  expect(withAcceptedRisks(alarms, config(ALL).acceptedRisks).map(needsPerson)).toEqual([
    false,
    true,
    true,
    true,
    true,
  ]);
});

it.each([
  [{ 'shared-user': ' ' }, 'needs a reason'],
  [{ 'shared-user': '…' }, 'needs a reason'],
  [{ 'shared-user': null }, 'is empty'],
  [{ 'shared-user': 'true' }, 'needs a reason'],
  [{ 'shared-user': 'a\nHealthy' }, 'must be one line'],
  [{ 'shared-user': 'a'.repeat(501) }, 'at most 500'],
  [{ '*': 'why' }, 'unknown field'],
  [software('why'), 'a mapping'],
  [software({ a: '' }), 'needs a reason'],
  [software({ a: 'REASON' }), 'needs a reason'],
  [software({ '*': 'why' }), 'is a wildcard'],
  [software({ 'a b': 'why' }), 'cannot be the name of a token'],
  [software({ a: null }), 'is empty'],
  [{ 'token-not-hardwar': null }, 'unknown field'],
  [[], 'a mapping'],
])('rejects an invalid acceptance (case %#)', (risks, message) => {
  expect(() => config(risks)).toThrow(message);
});

it('under governance, refuses each new acceptance, and lets a token leave with its own', () => {
  const reasons = (from, to) => checkGovernedSettings(authenticationSettings(from), to);
  const both = config(software({ a: 'why', b: 'why' }));
  expect(reasons(config(undefined), config(ALL))).toHaveLength(6);
  expect(reasons(config(ALL), both)).toEqual([
    expect.stringContaining('token-not-hardware.b silences an alarm'),
  ]);
  expect(reasons(both, config(software({ a: 'why' }), ['a', 'c']))).toEqual([]);
  expect(reasons(config(ALL), config(undefined))).toEqual([]);
});

it.each([null, {}, software(null), software({}), { 'token-without-usage-log': null }])(
  'an emptied mapping accepts nothing, and is a restrictive change (%j)',
  (risks) => {
    const emptied = config(risks);
    const alarms = Object.keys(ALL).map((id) => raised(id, 'a'));
    expect(withAcceptedRisks(alarms, emptied.acceptedRisks).filter(needsPerson)).toHaveLength(6);
    expect(checkGovernedSettings(authenticationSettings(config(ALL)), emptied)).toEqual([]);
    expect(checkGovernedSettings(authenticationSettings(emptied), config(ALL))).toHaveLength(6);
    const changes = changesBetween(config(ALL).settings, emptied.settings);
    expect(changes.map(({ needsRestart }) => needsRestart)).toEqual(Array(6).fill(''));
    const drift = (from) =>
      compareSettings(...[from, emptied].map((one) => securitySettings(one, () => ''))).map(
        ({ direction }) => direction,
      );
    expect(drift(config(ALL))).toEqual(Array(6).fill('stronger'));
    expect(drift(config(undefined))).toEqual([]);
  },
);

describe('an acceptance that covers nothing', () => {
  const UNCONTROLLED = { witnesses: undefined, isIsolated: false, counted: [], custody: 'software' };

  function alarmsOf(risks, controls = {}) {
    const { witnesses, isIsolated, counted, custody, module, pin = 'old' } = { ...UNCONTROLLED, ...controls };
    return acceptanceAlarms({
      configuration: { current: { ...config(risks), witnesses } },
      users: { isIsolated: () => isIsolated },
      tokens: { all: [{ name: 'a', info: custody && { custody, ...module } }, { name: 'b' }] },
      reconciling: { countedTokens: () => counted },
      pinDates: { ageOf: () => ({ state: pin }) },
    });
  }

  it.each([
    ['log-not-witnessed', { witnesses: {} }],
    ['shared-user', { isIsolated: true }],
    ['token-without-usage-log.a', { counted: ['a', 'b'] }],
    ['token-not-hardware.a', { custody: 'hardware' }],
    ['pin-old.a', { pin: 'young' }],
    ['pin-old.a', { pin: 'exempt' }],
  ])('is reported until it is deleted: %s', async (key, controls) => {
    const risks = structuredClone(ALL);
    const read = () => alarmsOf(risks, controls);
    expect(read()).toMatchObject([{ about: [`accepted_risks.${key}`], severity: 'warning' }]);
    await expectRemedy('acceptance-unused', read, ({ about }) => {
      const [, risk, token] = about[0].split('.');
      if (token === undefined) delete risks[risk];
      else delete risks[risk][token];
    });
  });

  it.each(TOKEN_RISKS)('is reported, and no error, if its token is not configured: %s', (risk) => {
    expect(alarmsOf({ [risk]: { a: 'why', gone: 'why' } })).toMatchObject([
      { about: [`accepted_risks.${risk}.gone`], summary: expect.stringContaining('no token has that name') },
    ]);
  });

  it.each([
    ['is software', { custody: 'software' }],
    [
      "is SoftHSM2 under an HSM's profile",
      { custody: 'hardware', module: { manufacturer: 'SoftHSM project', model: 'SoftHSM v2' } },
    ],
    ['may be hardware', { custody: 'unknown' }],
    ['has not answered since the start', { custody: undefined }],
    ['lacks the usage log that another has', { counted: ['b'] }],
    ['has a PIN whose date is not known yet', { pin: 'unknown' }],
  ])('is not one for a token that %s', (_, controls) => {
    expect(alarmsOf(ALL, controls)).toEqual([]);
  });
});

it('reports accepting as weaker, withdrawing as stronger, and no drift from a release without the setting', () => {
  const settings = (risks) => securitySettings(config(risks), () => '');
  const drift = (from, to) => compareSettings(from, to).map(({ direction }) => direction);
  const none = settings(undefined);
  expect(drift(none, settings(ALL))).toEqual(Array(6).fill('weaker'));
  expect(drift(settings(ALL), none)).toEqual(Array(6).fill('stronger'));
  expect(drift(settings(software({ a: 'why' })), settings(software({ b: 'why' })))).toEqual(['weaker']);
  const older = Object.fromEntries(Object.entries(none).filter(([key]) => !key.startsWith('accepted_risks')));
  expect(drift(older, none)).toEqual([]);
  expect(drift(older, settings(ALL))).toEqual(Array(6).fill('changed'));
});
