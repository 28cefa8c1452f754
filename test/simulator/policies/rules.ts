/** The generator's own form of policies and requests. The judge reads this form, and never the YAML. */

export const TENANT = 'shop';
export const KEYS = ['app/one', 'app/two', 'shop/one', 'shop/two'];
/** Nobody is in two groups, so a vote can fill only one seat. */
export const GROUPS = { security: ['ann', 'ben'], ciso: ['cy'], 'shop.team': ['shop.dan', 'shop.eve'] };

export type Condition =
  | { field: string; operator: '==' | '!=' | '<=' | '>' | 'startsWith'; value: string | number }
  | { field: string; operator: 'in'; value: string[] }
  | { not: Condition }
  | { all: Condition[] }
  | { any: Condition[] };

export interface Limit {
  /** Stays the same through every edit but a new `epoch`. Rules that list one named limit have the same value. */
  identity: number;
  epoch?: number;
  name?: string;
  max: number;
  per: string;
  zone?: string;
  by: 'workload' | 'key' | 'workload-and-key' | 'rule';
}

export interface Guard {
  /** Stays the same through every edit. */
  identity: number;
  kind: 'unique' | 'monotonic';
  claim: 'payment' | 'seq';
  /** The CEL text that reads the claim. */
  spelling: string;
}

export interface Window {
  /** Monday is 0. Both ends are included. */
  days: [first: number, last: number];
  /** Hours. A window whose `to` is before its `from` ends on the next day. */
  from: number;
  to: number;
  zone: string;
}

export interface Quorum {
  /** One branch must be met. A branch gives the number of votes from each group. */
  branches: Record<string, number>[];
  waitMs?: number;
  isBlind?: boolean;
  isForEmergencies?: boolean;
}

export interface Rule {
  id: string;
  isTenants: boolean;
  effect: 'allow' | 'deny';
  workloads: string[];
  keys: string[];
  operations: string[];
  when?: Condition;
  audiences?: string[];
  notBefore?: number;
  notAfter?: number;
  window?: Window;
  quorum?: Quorum;
  limits: Limit[];
  guards: Guard[];
  alternatives: string[];
  dryRunUntil?: number;
  isEmergency?: boolean;
  exceptsEmergency?: boolean;
  exceptsTypedSigning?: boolean;
}

export interface Request {
  readonly workload: string;
  readonly key: string;
  readonly operation: 'sign' | 'sign-jwt';
  readonly content: 'message' | 'digest' | 'typed';
  /** Only for `sign-jwt`. */
  readonly claims?: { aud: string; amount: number; payment?: string; seq?: number };
  readonly isEmergency: boolean;
}

/** A request that got a signature. */
export interface Result extends Request {
  readonly at: number;
  /** The votes that were cast for this very request, with their times. */
  readonly votes: readonly { readonly approver: string; readonly at: number }[];
  /** The rule that the audit entry names. */
  readonly rule: string;
  /** The further rules that the entry names as having served the request together with it. */
  readonly joined: readonly string[];
}
