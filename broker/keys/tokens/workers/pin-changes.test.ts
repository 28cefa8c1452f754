import { expect, it } from 'vitest';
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
    workerLoginBlocker: () => undefined,
  };
  await expect(new PinChanges({ pins, tokens: () => [token] }).change(token, true)).rejects.toThrow(message);
});
