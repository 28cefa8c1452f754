import { describe, expect, it } from 'vitest';
import { find, openToken, serve } from '../../test/fakes/tokens/token-supervisor-fixture.ts';
import { sharedPlaceholderProblem } from './token-identity.ts';

const BY_LABEL = { serial: undefined, label: 'hsm' };
const ZEROS = '0000000000000000';

describe('a token without a usable serial', () => {
  it('is blocked if the serial is blank, with no login and no restart', async () => {
    const supervised = openToken({ config: BY_LABEL });
    const { token, worker, ledger } = supervised;
    await find(supervised, { serial: '', label: 'hsm' });
    expect(token.state).toBe('blocked');
    expect(token.advice).toMatch(/blank serial.*`identity: hsm-1`.*config reload/);
    expect([worker.logins, worker.isRunning, worker.kills, ledger.events]).toEqual([0, false, [], []]);
  });

  it.each(['', ZEROS, 'unknown'])(
    'is identified by its configured `identity` instead of the reported serial %j',
    async (serial) => {
      const config = { ...BY_LABEL, identity: 'hsm-1' };
      const { token, ledger } = await serve(openToken({ config }), { serial, label: 'hsm' });
      expect([token.info?.serial, token.knownSerial]).toEqual(['hsm-1', 'hsm-1']);
      expect(ledger.events[0]).toMatch(/^attempt hsm-1 /);
    },
  );

  it.each([ZEROS, 'unknown'])(
    'is accepted with the placeholder serial %j, unless another token reports the same one',
    async (serial) => {
      const { token } = await serve(openToken({ config: BY_LABEL }), { serial, label: 'hsm' });
      expect(token.knownSerial).toBe(serial);
      expect(sharedPlaceholderProblem([token], token.name, serial)).toBeUndefined();
      expect(sharedPlaceholderProblem([token], 'second', serial)?.text).toMatch(
        /cannot be told apart.*`identity`/,
      );
    },
  );
});

it('blocks a token without sending the PIN if it reports a serial but has `identity`, the setting for tokens without one', async () => {
  const supervised = openToken({ config: { ...BY_LABEL, identity: 'hsm-1' } });
  await find(supervised, { serial: '4711', label: 'hsm' });
  expect(supervised.token.advice).toMatch(/reports 4711.*remove `identity`/);
  expect([supervised.token.state, supervised.worker.logins]).toEqual(['blocked', 0]);
});
