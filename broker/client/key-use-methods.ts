/** Describes the unary methods of the KeyUse service that the client calls. */

import type { KeyUseMethod } from '../base/methods.ts';
import type { KeyUseDefinition } from '../proto/gen/lastmile/v1/KeyUse.ts';
import type { UnaryMethod } from './transport/transport.ts';
import { type RequestOf, type ResponseOf, unaryMethod } from './unary-method.ts';

type KeyUse<M extends KeyUseMethod> = UnaryMethod<
  RequestOf<KeyUseDefinition[M]> & object,
  ResponseOf<KeyUseDefinition[M]> & object
>;

function method<M extends KeyUseMethod>(name: M): KeyUse<M> {
  return unaryMethod('KeyUse', name);
}

export const SIGN: KeyUse<'Sign'> = method('Sign');
export const VERIFY: KeyUse<'Verify'> = method('Verify');
export const ENCRYPT: KeyUse<'Encrypt'> = method('Encrypt');
export const DECRYPT: KeyUse<'Decrypt'> = method('Decrypt');
export const RECOVER: KeyUse<'Decrypt'> = { ...DECRYPT, chargesRetries: true };
export const RE_ENCRYPT: KeyUse<'ReEncrypt'> = method('ReEncrypt');
export const MAC: KeyUse<'Mac'> = method('Mac');
export const VERIFY_MAC: KeyUse<'VerifyMac'> = method('VerifyMac');
export const GENERATE_DATA_KEY: KeyUse<'GenerateDataKey'> = method('GenerateDataKey');
export const GENERATE_RANDOM: KeyUse<'GenerateRandom'> = method('GenerateRandom');
export const GET_PUBLIC_KEY: KeyUse<'GetPublicKey'> = method('GetPublicKey');
export const LIST_KEYS: KeyUse<'ListKeys'> = method('ListKeys');
export const SIGN_JWT: KeyUse<'SignJwt'> = method('SignJwt');
export const SIGN_CERTIFICATE: KeyUse<'SignCertificate'> = method('SignCertificate');
export const SIGN_DSSE: KeyUse<'SignDsse'> = method('SignDsse');
export const SIGN_SSH_CERTIFICATE: KeyUse<'SignSshCertificate'> = method('SignSshCertificate');
export const GET_RECEIPT: KeyUse<'GetReceipt'> = method('GetReceipt');
export const CONFIRM_KEY_VERSION: KeyUse<'ConfirmKeyVersion'> = method('ConfirmKeyVersion');
export const CLAIM_KEY: KeyUse<'ClaimKey'> = method('ClaimKey');
export const GET_TRAIL: KeyUse<'GetTrail'> = method('GetTrail');
