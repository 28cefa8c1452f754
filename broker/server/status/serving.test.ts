import { describe, expect, test } from 'vitest';
import { TOKEN_STATES, type TokenState } from '../../../hsm-adapters/adapter.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { notServingAlarms, notServingReasons } from './serving.ts';

const judge = (
  states: readonly TokenState[],
  more: { frozen?: string; audit?: string; isClosing?: true } = {},
) =>
  notServingReasons({
    isClosing: more.isClosing ?? false,
    auditFailure: more.audit,
    tokens: states.map((state, at) => ({ name: 'ab'[at] ?? '', state })),
    isTokenFrozen: (name) => name === more.frozen,
  });

describe('notServingReasons', () => {
  test.each(TOKEN_STATES)(
    'counts a token as serving only if it is ready or degraded (token state: %s)',
    (state) => {
      const serves = state === 'ready' || state === 'degraded';
      expect(judge([state])).toEqual(serves ? [] : [`no token serves: a is ${state}`]);
      expect(judge([state, 'ready'])).toEqual([]);
    },
  );

  test('reports frozen tokens, an unwritable audit log, and shutdown', () => {
    expect(judge(['ready', 'draining'], { frozen: 'a' })).toEqual([
      'no token serves: a is frozen, b is draining',
    ]);
    expect(judge(['ready'], { audit: 'disk full' })).toEqual(['the log cannot be written: disk full']);
    expect(judge(['ready'], { isClosing: true })).toEqual(['the broker is shutting down']);
  });
});

test.each(TOKEN_STATES)(
  'raises critical alarms for a shutdown and a frozen token that is %s',
  async (state) => {
    const alarms = notServingAlarms({
      isClosing: true,
      auditFailure: undefined,
      tokens: [{ name: 'a', state }],
      isTokenFrozen: () => true,
    });
    expect(alarms).toMatchObject(Array(2).fill({ severity: 'critical' }));
    await expectAlarm('broker-stopping', alarms);
    await expectAlarm('no-token-serves', alarms);
  },
);
