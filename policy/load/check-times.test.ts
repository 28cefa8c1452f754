import { describe, expect, it } from 'vitest';
import { file, load, refusals, warnings } from '../../test/fakes/approvals/quorum-policy.ts';
import { termsByKey } from './load-keys.ts';

const RULE = { id: 'r', workloads: ['spiffe://example.org/w'], keys: ['k'], operations: ['mac'] };
const DENY = { ...RULE, effect: 'deny', operations: ['all'] };
const calendars = { ever: ['2020-01-01..9999-12-31'], decade: ['2026-01-01..2036-01-01'], eve: ['12-24'] };
const denying = (window: object, more: object = {}) =>
  file({ calendars, rules: [{ ...DENY, windows: [{ zone: 'UTC', ...window }], ...more }] });
const rotating = (...windows: object[]) =>
  file({
    calendars,
    keys: [
      {
        id: 'e',
        keys: ['k'],
        rotation: { every: '90d', windows: windows.map((one) => ({ zone: 'UTC', ...one })) },
      },
    ],
  });

describe('zones', () => {
  const everywhere = (zone: string) => {
    const limit = { max: 1, per: 'day', zone, by: 'key' };
    return [
      denying({ zone }),
      rotating({ zone }),
      file({ rules: [{ ...RULE, windows: [{ zone }] }] }),
      file({ rules: [{ ...RULE, limits: [limit] }] }),
      file({ limits: { daily: limit }, rules: [{ ...RULE, limits: ['daily'] }] }),
    ];
  };

  it.each([
    ['Etc/GMT+3', '3h behind UTC'],
    ['etc/gmt-14', '14h ahead of UTC'],
    ['EST', '5h behind UTC'],
    ['mst', '7h behind UTC'],
    ['HST', '10h behind UTC'],
    ['GMT', 'UTC'],
    ['Etc/Greenwich', 'UTC'],
  ])('refuses %s, unless the policy is active', (zone, where) => {
    for (const policy of everywhere(zone)) {
      expect(load(policy).issues).toMatchObject([
        { message: expect.stringContaining(`\`${zone}\` is ${where} all year`) },
      ]);
      expect(refusals(policy, { isInForce: true })).toBe('');
    }
  });

  it.each(['UTC', 'Etc/UTC', 'Asia/Tokyo', 'America/Panama', 'EST5EDT', 'CET'])('accepts %s', (zone) => {
    for (const policy of everywhere(zone)) expect(warnings(policy)).toEqual([]);
  });
});

describe("a deny rule's window", () => {
  it.each([
    [{ days: 'mon', dates: ['2026-12-24'] }, {}],
    [{ days: 'mon', dates: ['2025-12-24'] }, {}],
    [{ dates: ['12-24'], except: ['eve'] }, {}],
    [{ except: ['ever'] }, {}],
    [{ dates: ['2026-12-24'] }, { 'not-before': '2027-01-01T00:00:00Z' }],
    [{ dates: ['2026-12-24'] }, { 'not-after': '2026-01-01T00:00:00Z' }],
  ])('is refused if it opens at no time: %j %j', (window, more) => {
    expect(refusals(denying(window, more))).toContain('never opens, so the rule `r` denies nothing');
  });

  it.each([
    [{ dates: ['2025-12-24'] }, {}, 'never opens from now on'],
    [{ days: 'sat' }, { 'not-after': '2025-01-01T00:00:00Z' }, 'has expired'],
  ])('only warns once it has passed: %j %j', (window, more, message) => {
    expect(warnings(denying(window, more))).toEqual([expect.stringContaining(message)]);
  });

  it('is found to open after a long exception', () => {
    expect(warnings(denying({ except: ['decade'] }))).toEqual([]);
  });
});

describe('a rotation window', () => {
  const PASSED = { dates: ['2026-03-01', '2026-11-22'] };

  it.each([
    [[PASSED]],
    [[{ dates: ['2026-11-23'], to: '12:00' }]],
    [[{ except: ['ever'] }]],
    [[{ days: 'mon', dates: ['2026-12-24'] }, { days: 'sat' }]],
  ])('is refused if it never opens again: %j', (windows) => {
    expect(refusals(rotating(...windows))).toContain(
      'never opens again, so no key rotates in it: add future `dates`',
    );
    expect(refusals(rotating(...windows), { isInForce: true })).toBe('');
  });

  it.each([
    { dates: ['2026-11-23'], to: '12:01' },
    { dates: ['2026-11-22'], from: '22:00', to: '13:00' },
    { dates: ['2026-11-23'], to: '09:00', zone: 'America/Los_Angeles' },
    { dates: ['03-01'] },
  ])('is accepted while it can open: %j', (window) => {
    expect(warnings(rotating(window))).toEqual([]);
  });

  it('only warns if it has passed and another will open', () => {
    expect(warnings(rotating(PASSED, { days: 'sat' }))).toEqual([
      expect.stringContaining('never opens again'),
    ]);
  });

  it('tells the broker when its dates run out', () => {
    const { keys } = load(rotating(PASSED, { dates: ['2026-12-24'] }));
    const windows = termsByKey(keys)('k')?.rotation.windows;
    expect(windows?.opensAgain(Date.parse('2026-12-24T23:59:00Z'))).toBe(true);
    expect(windows?.opensAgain(Date.parse('2026-12-25T00:00:00Z'))).toBe(false);
  });
});
