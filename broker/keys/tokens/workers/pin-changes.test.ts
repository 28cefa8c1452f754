import { expect, it } from 'vitest';
import { ActivePins } from './active-pins.ts';
import { PinChanges } from './pin-changes.ts';

it.each([
  [
    'the new PIN is still sealed',
    { nextPin: { kind: 'file', path: '/absent/next', sealed: '/absent/sealed' } },
    '`next_pin` is sealed',
  ],
  [
    'a worker that keeps the old PIN is not drained',
    { overrides: { loginPerSession: true } },
    'keeps the PIN',
  ],
])('does not change a PIN while %s', async (_why, more, message) => {
  const config = {
    profile: 'generic',
    pin: { kind: 'file', path: '/absent/pin' },
    nextPin: { kind: 'file', path: '/absent/next' },
    ...more,
  };
  const token = { name: 'a', state: 'ready', isDrained: false, settings: config, current: { config } };
  const pins = {
    rowOf: () => ({ serial: '1', step: 'none', number: 0 }),
    loginProblem: () => undefined,
  };
  await expect(new PinChanges({ pins, tokens: () => [token] }).change(token, true)).rejects.toThrow(message);
});

it.each([
  ['change', { step: 'none', isHeld: true }],
  ['change', { step: 'changed' }],
  ['hold', { step: 'waiting' }],
])(
  'gives both commands that release the token when it refuses to %s in the state %j',
  async (method, state) => {
    const config = { name: 'a', serial: '1', profile: 'generic', pin: { kind: 'file', path: '/absent/pin' } };
    const token = { name: 'a', settings: config, current: { config } };
    const pins = await ActivePins.open({ store: { all: () => [{ serial: '1', number: 1, ...state }] } });
    await expect(new PinChanges({ pins, tokens: () => [token] })[method](token)).rejects.toMatchObject({
      message: expect.stringContaining("--use pin --reason '…'`) says which PIN the token has now"),
      metadata: {
        remedy: expect.stringMatching(/tokens release 1 --use next_pin .*tokens release 1 --use pin /),
      },
    });
  },
);
