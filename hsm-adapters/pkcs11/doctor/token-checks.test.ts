import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { callsOf, MlDsaCryptoki } from '../../../test/fakes/modules/ml-dsa-cryptoki.ts';
import type { TokenConfig } from '../../adapter.ts';
import { ALGORITHMS, ML_DSA } from '../../algorithms.ts';
import { generic } from '../../profiles/generic.ts';
import { suggestProfile } from '../../profiles/suggest.ts';
import type { DoctorFinding } from '../../protocol/doctor-frames.ts';
import { ckr } from '../cryptoki/ckr.ts';
import { CKF } from '../cryptoki/constants.ts';
import { CkrError, type Cryptoki } from '../cryptoki/cryptoki.ts';
import { Pin } from '../sessions/login.ts';
import type { FoundToken } from '../sessions/token.ts';
import { runTokenChecks } from './token-checks.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-examination-'));
  writeFileSync(join(directory, 'pin'), '1234\n');
});
afterEach(() => rmSync(directory, { recursive: true }));

async function findingsOn(
  cryptoki: Cryptoki,
  flags: number,
  require?: TokenConfig['require'],
): Promise<readonly DoctorFinding[]> {
  const findings: DoctorFinding[] = [];
  await runTokenChecks({
    cryptoki,
    calls: callsOf(cryptoki).calls,
    token: { slot: Buffer.alloc(8), raw: { flags, firmware: '7.7' } } as unknown as FoundToken,
    profile: generic,
    order: {
      part: 'examination',
      module: '/m.so',
      profile: 'generic',
      pin: { file: join(directory, 'pin') },
      require,
      sessions: 4,
    },
    pin: Pin.read({ file: join(directory, 'pin') }),
    tell: (finding) => findings.push(finding),
  });
  return findings;
}

/** A fake token that supports only C_Login, with a scripted result. */
async function loginsAt(flags: number, require?: TokenConfig['require']) {
  const logins: string[] = [];
  const cryptoki = {
    openSession: () => Buffer.alloc(8),
    closeSession: () => undefined,
    findObjects: () => [],
    login: (_session: Buffer, _user: number, pin: string) => {
      logins.push(pin);
      throw new CkrError(ckr('CKR_PIN_INCORRECT'), 'C_Login');
    },
  } as unknown as Cryptoki;
  const findings = await findingsOn(cryptoki, flags, require);
  return { logins, login: findings.find((finding) => finding.kind === 'login') };
}

describe('login during token checks', () => {
  it('tries an incorrect PIN only once', async () => {
    const { logins, login } = await loginsAt(CKF.TOKEN_INITIALIZED);
    expect(logins).toEqual(['1234']);
    expect(login).toEqual({
      kind: 'login',
      outcome: 'rejected',
      why: 'CKR_PIN_INCORRECT, the PIN is incorrect',
    });
  });

  it.each([
    ['locked', CKF.USER_PIN_LOCKED],
    ['one more', CKF.USER_PIN_FINAL_TRY],
  ])('does not try a PIN that is locked or on its final attempt: %s', async (why, flag) => {
    const { logins, login } = await loginsAt(CKF.TOKEN_INITIALIZED | flag);
    expect(logins).toEqual([]);
    expect(login).toMatchObject({ outcome: 'not-tried', why: expect.stringContaining(why) });
  });

  it.each([{ firmware: '>=7.8.4' }, { mode: 'fips' }] as const)(
    'sends no PIN to a token that fails the requirement %o',
    async (require) => {
      const { logins, login } = await loginsAt(CKF.TOKEN_INITIALIZED, require);
      expect(logins).toEqual([]);
      expect(login).toMatchObject({
        outcome: 'not-tried',
        why: expect.stringContaining('lastmile.yaml requires'),
      });
    },
  );
});

it('finds out which algorithms a token has by trying them', async () => {
  const findings = await findingsOn(new MlDsaCryptoki().cryptoki, CKF.TOKEN_INITIALIZED);
  const tried = findings.filter((finding) => finding.kind === 'algorithm').slice(-ALGORITHMS.length);
  expect(tried.map(({ algorithm }) => algorithm)).toEqual(ALGORITHMS);
  expect(tried.filter(({ works }) => works).map(({ algorithm }) => algorithm)).toEqual(ML_DSA);
});

describe('suggestProfile', () => {
  it.each([
    ['softhsm2', 'SoftHSM', 'Implementation of PKCS11', '/usr/lib/softhsm/libsofthsm2.so'],
    ['nss', 'Mozilla Foundation', 'NSS Internal Crypto Services', '/usr/lib/libsoftokn3.so'],
    ['opencryptoki', 'IBM', 'openCryptoki', '/usr/lib/pkcs11/libopencryptoki.so'],
    ['tpm2', 'tpm2-software.github.io', 'TPM2.0 Cryptoki', '/usr/lib/libtpm2_pkcs11.so.1'],
    ['p11-kit', 'PKCS#11 Kit', 'PKCS#11 Kit Proxy Module', '/usr/lib/pkcs11/p11-kit-client.so'],
    ['cloudhsm', 'Marvell Semiconductors, Inc.', '', '/opt/cloudhsm/lib/libcloudhsm_pkcs11.so'],
    ['luna', 'SafeNet', 'Chrystoki', '/usr/safenet/lunaclient/lib/libCryptoki2_64.so'],
    ['nshield', 'nCipher Corp. Ltd', 'nCipher PKCS#11', '/opt/nfast/toolkits/pkcs11/libcknfast.so'],
    ['generic', 'Somebody', 'Something', '/opt/x.so'],
  ])('suggests %s from the module’s information', (profile, manufacturer, library, path) => {
    expect(suggestProfile({ manufacturer, library, path })).toBe(profile);
  });
});
