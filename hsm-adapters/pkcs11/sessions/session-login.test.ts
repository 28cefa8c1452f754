import { expect, it, vi } from 'vitest';
import { findProfile } from '../../profiles/profiles.ts';
import { ckr } from '../cryptoki/ckr.ts';
import { CkrError } from '../cryptoki/cryptoki.ts';
import { endSessionLogins, logInToToken, openForUse } from './token-access.ts';

function token(loginPerSession: boolean) {
  const profile = findProfile('generic', { loginPerSession });
  const cryptoki = { login: vi.fn(), openSession: vi.fn(), closeSession: vi.fn() };
  const pin = { use: (send) => send('123456'), copy: vi.fn(() => pin), forget: vi.fn() };
  return {
    cryptoki,
    pin,
    logIn: () => logInToToken(cryptoki, 0, profile, 0, pin).outcome,
    open: () => openForUse(cryptoki, 0, profile),
    changePin: () =>
      cryptoki.login.mockImplementation(() => {
        throw new CkrError(ckr('CKR_PIN_INCORRECT'), 'C_Login');
      }),
  };
}

it('keeps no copy of the PIN unless each session must log in', () => {
  const { logIn, pin } = token(false);
  expect(logIn()).toBe('accepted');
  expect(pin.copy).not.toHaveBeenCalled();
});

it('erases its copy of a PIN that the first login rejects', () => {
  const { logIn, changePin, pin } = token(true);
  changePin();
  expect(logIn()).toBe('rejected');
  expect(pin.forget).toHaveBeenCalledOnce();
});

it('refuses only the new session if the device is too full to log it in', () => {
  const { logIn, open, pin, cryptoki } = token(true);
  logIn();
  const failOnce = (name) =>
    cryptoki.login.mockImplementationOnce(() => {
      throw new CkrError(ckr(name), 'C_Login');
    });
  failOnce('CKR_SESSION_COUNT');
  expect(open).toThrow(CkrError);
  expect(cryptoki.closeSession).toHaveBeenCalledOnce();
  expect(open).not.toThrow();
  expect(pin.forget).not.toHaveBeenCalled();
  failOnce('CKR_DEVICE_REMOVED');
  expect(open).toThrow('a new session cannot log in');
});

it('sends no PIN once the worker is exiting', () => {
  const { logIn, open, cryptoki } = token(true);
  logIn();
  endSessionLogins(cryptoki);
  expect(open).toThrow('the worker is exiting');
  expect(cryptoki.login).toHaveBeenCalledOnce();
});

it('sends an outdated PIN only once, so that new sessions cannot lock the token', () => {
  const { logIn, changePin, open, pin, cryptoki } = token(true);
  logIn();
  changePin().mockClear();
  for (let i = 0; i < 3; i++) expect(open).toThrow('a new session cannot log in');
  expect(cryptoki.login).toHaveBeenCalledOnce();
  expect(pin.forget).toHaveBeenCalledOnce();
});
