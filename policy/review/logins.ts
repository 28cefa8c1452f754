/** Reads from the rules which SPIFFE IDs a single sign-on login can obtain. */

import type { LoadedPolicy } from '../load/load.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import type { Pattern } from '../rule/pattern.ts';
import { isIdOf } from '../tenant.ts';
import { matchesId } from './frozen.ts';

/** `rule` lets `loginId` obtain a certificate for `id`, if the provider's token meets the rule's condition. */
export interface Login {
  readonly loginId: string;
  readonly id: string;
  readonly rule: string;
}

interface LoginRule {
  readonly rule: string;
  /** The login IDs, whose path has two segments. The second is the provider's `sub`. */
  readonly callers: Pattern;
  /** Followed by `sub`, this is the ID in the certificate. */
  readonly prefix: string;
}

/** The term of a condition that ties the certificate's ID to the caller's, as `client sso` writes it. */
const NAMING_TERM =
  /(?:^|&&)\s*request\.x509\.uri\s*==\s*\[\s*["'](spiffe:\/\/[^"']+\/)["']\s*\+\s*workload\.path\[1\]\s*\]\s*(?:$|&&)/;

/** The form that `client sso` gives to login IDs. */
const LOGIN_ID = /^spiffe:\/\/[^/]+\/login\/[^/*]+$/;

export class Logins {
  readonly #rules: readonly LoginRule[];

  /** A tenant's rule links nobody, because a tenant can put any ID into the certificates of its own CA. */
  constructor({ rules, tenants }: Pick<LoadedPolicy, 'rules' | 'tenants'>) {
    this.#rules = rules
      .flatMap(loginRulesOf)
      .filter(({ rule }) => !tenants.some((tenant) => isIdOf(tenant, rule)));
  }

  /** True if a rule lets people log in. */
  get isOffered(): boolean {
    return this.#rules.length > 0;
  }

  /** True for an ID that requests login certificates. This classifies a name, and links it to nobody. */
  isLoginId(id: string): boolean {
    if (id.includes('*')) return false;
    return LOGIN_ID.test(id) || this.#rules.some(({ callers }) => matchesId(callers, id));
  }

  /** Returns every login of the account that an ID or a pattern names. A pattern must end in the account's `sub`. */
  of(name: Pattern): Login[] {
    const sub = name.segments.at(-1) ?? '*';
    if (sub.includes('*')) return [];
    const candidates = this.#rules.flatMap((rule) => loginOf(rule, sub));
    const named = candidates.filter(({ loginId, id }) => matchesId(name, loginId) || matchesId(name, id));
    const loginIds = new Set(named.map(({ loginId }) => loginId));
    return candidates.filter(({ loginId }) => loginIds.has(loginId));
  }
}

function loginRulesOf({ id, effect, operations, workloads, dynamic }: LoadedRule): LoginRule[] {
  if (effect !== 'allow' || !operations.includes('sign-certificate')) return [];
  const [, prefix] = NAMING_TERM.exec(dynamic?.when ?? '') ?? [];
  if (prefix === undefined) return [];
  return workloads.filter(isLoginPattern).map((callers) => ({ rule: id, callers, prefix }));
}

function isLoginPattern({ segments }: Pattern): boolean {
  return segments.length === 3 && segments[1]?.includes('*') === false;
}

function loginOf({ rule, callers, prefix }: LoginRule, sub: string): Login[] {
  const [trustDomain, first] = callers.segments;
  const loginId = `spiffe://${trustDomain}/${first}/${sub}`;
  return matchesId(callers, loginId) ? [{ loginId, id: prefix + sub, rule }] : [];
}
