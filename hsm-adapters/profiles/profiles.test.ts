import { describe, expect, it } from 'vitest';
import { ALGORITHMS } from '../algorithms.ts';
import { ckr } from '../pkcs11/cryptoki/ckr.ts';
import { findProfile, PROFILES, productionRejectionReason } from './profiles.ts';
import { suggestProfile } from './suggest.ts';

describe.each([...PROFILES.values()])('the built-in HSM profile $name', (profile) => {
  it("has descriptions of the HSM's PKCS#11 module, PIN format, PIN lockout, connection and sessions", () => {
    for (const text of [
      profile.module,
      profile.login.pin,
      profile.login.lockout,
      profile.transport.says,
      profile.sessions.says,
    ])
      expect(text.length).toBeGreaterThan(3);
    expect(findProfile(profile.name)).toBe(profile);
  });

  it('refers only to PKCS#11 return codes and algorithms that exist', () => {
    const codes = [
      ...Object.keys(profile.refinements),
      ...Object.values(profile.ambiguousRejections).flat(),
    ].filter((code) => !code.startsWith('0x'));
    for (const code of codes) expect(() => ckr(code)).not.toThrow();
    expect(profile.lacks.filter((name) => !ALGORITHMS.includes(name))).toEqual([]);
    expect(new Set(profile.lacks).size).toBe(profile.lacks.length);
  });

  it('an HSM profile lists a key type as wrappable only if the HSM can generate that type and supports AES-KWP', () => {
    const { wraps, aesKwp } = profile.keyWrap;
    expect(wraps.filter((type) => !profile.makes.includes(type))).toEqual([]);
    if (aesKwp === undefined) expect(wraps).toEqual([]);
  });
});

describe('profiles in production', () => {
  it.each([
    ['nss', /non-extractable/],
    ['p11-kit', /unencrypted/],
  ])('rejects the HSM profile %s for production use and explains why', (name, why) => {
    expect(productionRejectionReason(name)).toMatch(why);
  });

  it.each([
    'softhsm2',
    'cloudhsm',
    'luna',
    'nshield',
    'yubihsm',
    'nethsm',
    'opensc',
    'kmsp11',
    'opencryptoki',
    'tpm2',
    'generic',
  ])('allows the HSM profile %s in a production deployment', (name) => {
    expect(productionRejectionReason(name)).toBeUndefined();
  });

  it('marks the profiles that are untested on hardware', () => {
    const untested = [...PROFILES.values()].filter(({ tested }) => tested === 'untested on hardware');
    expect(untested.map(({ name }) => name)).toEqual([
      'cloudhsm',
      'luna',
      'nshield',
      'yubihsm',
      'nethsm',
      'opensc',
      'kmsp11',
    ]);
  });
});

it.each([
  ['yubihsm', 'Yubico (www.yubico.com)', 'YubiHSM PKCS#11 Library', '/opt/module.so'],
  ['nethsm', 'Nitrokey', '', '/usr/lib/libnethsm_pkcs11.so'],
  ['kmsp11', 'Google', 'Cryptoki Library for Cloud KMS', '/opt/module.so'],
  ['opensc', 'OpenSC Project', 'OpenSC smartcard framework', '/opt/module.so'],
  ['opensc', 'Nitrokey', '', '/usr/lib/opensc-pkcs11.so'],
  ['generic', 'Cavium', '', '/opt/azurecloudhsm/lib64/libazcloudhsm_pkcs11.so'],
])(
  'suggests the profile %s for a PKCS#11 module from the manufacturer %s',
  (name, manufacturer, library, path) => {
    expect(suggestProfile({ manufacturer, library, path })).toBe(name);
  },
);
