/** Remembers the tokens that gave different MACs for one message, although no test showed which one was wrong. */

import { isServing, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { KeyVersion } from '../key-catalog.ts';

export interface MacDisagreement {
  readonly version: KeyVersion;
  /** Each token, with its login at the time. */
  readonly logins: ReadonlyMap<TokenAdapter, number>;
}

export class MacDisagreements {
  readonly #byVersion = new Map<string, MacDisagreement>();

  add(version: KeyVersion, tokens: readonly TokenAdapter[]): void {
    const logins = new Map(tokens.map((token) => [token, token.loginGeneration]));
    this.#byVersion.set(version.id, { version, logins });
  }

  has(version: KeyVersion): boolean {
    const found = this.#byVersion.get(version.id);
    return found !== undefined && isStanding(found);
  }

  all(): MacDisagreement[] {
    return [...this.#byVersion.values()].filter(isStanding);
  }
}

/** Agreement on another message proves nothing, so it lasts until one of the tokens stops serving or logs in again. */
function isStanding({ logins }: MacDisagreement): boolean {
  return [...logins].every(([token, login]) => isServing(token) && token.loginGeneration === login);
}
