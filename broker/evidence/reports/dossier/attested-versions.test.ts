import { expect, it } from 'vitest';
import { matchAttestations, requireAllMatched } from './attested-versions.ts';
import { requireAttested } from './verdict.ts';

const held = (version, sha256, serial = '00000007') => ({
  key: 'k',
  version,
  sha256,
  serial,
  isLogged: true,
});
const evidence = (publicKeySha256, more = {}) => ({
  format: 'yubihsm',
  file: `${publicKeySha256}.pem`,
  publicKeySha256,
  deviceSerial: '7',
  isGenerated: true,
  isExportable: false,
  outOfDate: undefined,
  ...more,
});
const attested = (...input) => matchAttestations(...input).versions.map(({ isAttested }) => isAttested);

it('attests a version only if all its public keys are attested', () => {
  const keys = [held(1, 'aa'), held(1, 'bb', '00000008')];
  expect(attested([], keys, [evidence('aa')])).toEqual([false]);
  expect(attested([], keys, [evidence('aa'), evidence('bb', { deviceSerial: '8' })])).toEqual([true]);
});

it('attests no version without a public key, and no key without versions', () => {
  expect(attested([{ key: 'k', version: 2 }], [held(1, 'aa')], [evidence('aa')])).toEqual([true, false]);
  expect(() => requireAttested(matchAttestations([], [], []))).toThrow('no version is known');
});

it('keeps the versions of different keys apart', () => {
  const keys = [held(1, 'aa'), { ...held(1, 'bb'), key: 'other' }];
  expect(() => requireAttested(matchAttestations([], keys, [evidence('aa')]))).toThrow(
    /not attested: other@1 \(no evidence[^;]*$/,
  );
});

it('accepts a current statement beside an expired one, unless the expired one admits an export', () => {
  const outOfDate = 'its chain expired on 2025-11-16';
  const withExpired = (more) =>
    attested([], [held(1, 'aa')], [evidence('aa'), evidence('aa', { outOfDate, ...more })]);
  expect(withExpired({})).toEqual([true]);
  expect(withExpired({ isExportable: true })).toEqual([false]);
  expect(attested([], [held(1, 'aa')], [evidence('aa', { outOfDate })])).toEqual([false]);
});

it('does not attest a key whose evidence names another YubiHSM than its token', () => {
  expect(attested([], [held(1, 'aa', '00000008')], [evidence('aa')])).toEqual([false]);
});

it('names a file for another public key, with exit code 2', () => {
  expect(() =>
    requireAllMatched([evidence('aa'), evidence('cc')], [held(1, 'aa')], 'no version of k', ''),
  ).toThrow(
    expect.objectContaining({ exitCode: 2, message: expect.stringMatching(/cc\.pem.*no version of k/) }),
  );
});

it('does not pass a required attestation that could not be checked offline', () => {
  const attestation = matchAttestations([], [{ ...held(1, 'aa'), isLogged: false }], [evidence('aa')]);
  expect(() => requireAttested(attestation)).toThrow(
    'k@1 (no audit entry with a receipt has its public key)',
  );
});
