/** The enumerated values that a policy may use, apart from algorithms and operations. */

import { HARDWARE_KINDS } from '../../broker/base/hardware-kinds.ts';
import { methodsWith } from '../../broker/base/methods.ts';

export const EVIDENCE_KINDS = ['x509-svid', 'jwt-svid', 'oidc', ...HARDWARE_KINDS] as const;
/** Weakest first. */
export const STRENGTHS = ['said', 'observed', 'hardware-signed'] as const;

/** The RFC 4519 attributes that a certificate's subject may contain. */
export const SUBJECT_ATTRIBUTES = ['C', 'ST', 'L', 'O', 'OU', 'CN', 'serialNumber'] as const;

/** RFC 5280, section 4.2.1.3. */
export const KEY_USAGES = [
  'digitalSignature',
  'nonRepudiation',
  'keyEncipherment',
  'dataEncipherment',
  'keyAgreement',
  'keyCertSign',
  'cRLSign',
] as const;

/** The methods that only the administrators in lastmile.yaml may call. */
export const ADMINISTRATOR_METHODS: readonly string[] = methodsWith('administrator');

/** The methods that a role may allow. Only rules allow key use, and the other Approvals methods are for approvers. */
export const ROLE_METHODS: readonly string[] = [
  ...methodsWith('effect').filter(
    (method) => !method.startsWith('Approvals.') && !ADMINISTRATOR_METHODS.includes(method),
  ),
  'Approvals.List',
  'Approvals.Withdraw',
  'Approvals.AcceptState',
];

export const TENANT_METHODS = methodsWith('tenant');

/** The values of a role's `methods`: one method, or a whole service. */
export const ROLE_METHOD_PATTERNS: readonly string[] = ['Admin.*', 'Audit.*', ...ROLE_METHODS];

export function roleMethodMatches(pattern: string, method: string): boolean {
  if (ADMINISTRATOR_METHODS.includes(method)) return pattern === method;
  if (!ROLE_METHODS.includes(method)) return false;
  return pattern === method || (pattern.endsWith('.*') && method.startsWith(pattern.slice(0, -1)));
}

/** Its caller chooses the policy, and so can gain every other method. */
export const POLICY_CHOOSING_METHOD = 'Admin.ActivatePolicy';
