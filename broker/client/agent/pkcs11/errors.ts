/** Defines the PKCS#11 return values, and maps the broker's errors to them. */

import { LastmileError } from '../../transport/errors.ts';

export const CKR = {
  OK: 0,
  SLOT_ID_INVALID: 0x3,
  GENERAL_ERROR: 0x5,
  ARGUMENTS_BAD: 0x7,
  ATTRIBUTE_SENSITIVE: 0x11,
  ATTRIBUTE_TYPE_INVALID: 0x12,
  ATTRIBUTE_VALUE_INVALID: 0x13,
  ACTION_PROHIBITED: 0x1b,
  DATA_INVALID: 0x20,
  DATA_LEN_RANGE: 0x21,
  DEVICE_ERROR: 0x30,
  DEVICE_MEMORY: 0x31,
  FUNCTION_NOT_SUPPORTED: 0x54,
  KEY_HANDLE_INVALID: 0x60,
  KEY_SIZE_RANGE: 0x62,
  KEY_TYPE_INCONSISTENT: 0x63,
  KEY_FUNCTION_NOT_PERMITTED: 0x68,
  MECHANISM_INVALID: 0x70,
  MECHANISM_PARAM_INVALID: 0x71,
  OBJECT_HANDLE_INVALID: 0x82,
  OPERATION_ACTIVE: 0x90,
  OPERATION_NOT_INITIALIZED: 0x91,
  SESSION_COUNT: 0xb1,
  SESSION_HANDLE_INVALID: 0xb3,
  SESSION_READ_ONLY: 0xb5,
  SIGNATURE_INVALID: 0xc0,
  SIGNATURE_LEN_RANGE: 0xc1,
  TEMPLATE_INCOMPLETE: 0xd0,
  TEMPLATE_INCONSISTENT: 0xd1,
  TOKEN_WRITE_PROTECTED: 0xe2,
  USER_TYPE_INVALID: 0x103,
  RANDOM_SEED_NOT_SUPPORTED: 0x120,
  CURVE_NOT_SUPPORTED: 0x140,
  BUFFER_TOO_SMALL: 0x150,
  CRYPTOKI_NOT_INITIALIZED: 0x190,
  CRYPTOKI_ALREADY_INITIALIZED: 0x191,
  FUNCTION_REJECTED: 0x200,
} as const;

type ReturnValue = Exclude<keyof typeof CKR, 'OK'>;

class Pkcs11Error extends Error {
  result: ReturnValue = 'GENERAL_ERROR';
}

/** Ends a call with a PKCS#11 error. The application sees only `result`; the agent logs the message. */
export function fail(result: ReturnValue, message: string): never {
  throw Object.assign(new Pkcs11Error(message), { result });
}

export function returnValueOf(error: unknown): ReturnValue {
  if (error instanceof Pkcs11Error) return error.result;
  if (!(error instanceof LastmileError)) return 'GENERAL_ERROR';
  if (error.reason === 'KEY_UNUSABLE') return 'KEY_FUNCTION_NOT_PERMITTED';
  if (error.reason === 'REQUEST_INVALID') return 'DATA_INVALID';
  const isRefusal =
    error.code === 'PERMISSION_DENIED' ||
    ['APPROVAL_REQUIRED', 'RATE_LIMITED', 'CREDENTIAL_FROZEN'].includes(error.reason);
  return isRefusal ? 'FUNCTION_REJECTED' : 'DEVICE_ERROR';
}
