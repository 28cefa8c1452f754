/** Asks a running broker which restrictions it enforces. */

import { MAX_LIMIT } from '../../../audit/query/queries.ts';
import {
  isFreeze,
  MAX_RESTRICTIONS,
  type Restriction,
  type RestrictionCheck,
  restrictionId,
} from '../../../audit/query/restrictions.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { isCompromised, isWithdrawn, type KeyState } from '../../../keys/key-state.ts';
import { isDenial } from '../../shared/denied-request.ts';

type Client = Pick<ControlClient, 'admin' | 'audit'>;

export function restrictionCheck(client: Client): RestrictionCheck {
  return async (restrictions) => {
    try {
      return (await fromQuery(client, restrictions)) ?? (await fromListings(client, restrictions));
    } catch (error) {
      if (error instanceof LastmileError) return undefined;
      throw error;
    }
  };
}

/** Returns undefined for a broker up to 0.6.0, which ignores the question. */
async function fromQuery(client: Client, all: readonly Restriction[]): Promise<boolean[] | undefined> {
  const answers: boolean[] = [];
  while (answers.length < all.length) {
    const batch = all.slice(answers.length, answers.length + MAX_RESTRICTIONS);
    const restrictions = batch.map(({ kind, subject }) => ({ kind, subject }));
    const { enforced } = await client.audit('Query', { filter: { noneOf: [{}] }, limit: 1, restrictions });
    if (enforced.length !== batch.length) return undefined;
    answers.push(...enforced);
  }
  return answers;
}

async function fromListings(client: Client, all: readonly Restriction[]): Promise<(boolean | undefined)[]> {
  const listings = new Listings(client);
  const answers: (boolean | undefined)[] = [];
  for (const restriction of all) answers.push(await listings.isEnforced(restriction));
  return answers;
}

/** Reads each listing of an earlier release at most once. One that the role may not read is undefined. */
class Listings {
  readonly #client: Client;
  #reviewed: Promise<Set<string> | undefined> | undefined;
  #frozen: Promise<Set<string> | undefined> | undefined;
  #revoked: Promise<Set<string> | undefined> | undefined;
  #states: Promise<Map<string, KeyState> | undefined> | undefined;

  constructor(client: Client) {
    this.#client = client;
  }

  async isEnforced(restriction: Restriction): Promise<boolean | undefined> {
    if (isFreeze(restriction)) return await this.#isFrozen(restriction);
    if (restriction.kind !== 'revocation') return await this.#isOutOfUse(restriction);
    this.#revoked ??= revokedCertificates(this.#client).catch(ifUnavailable);
    return (await this.#revoked)?.has(restriction.subject);
  }

  /** Tries the auditors' method first, so that their reports cause no denials. It omits the keys of credentials. */
  async #isFrozen(freeze: Restriction): Promise<boolean | undefined> {
    this.#reviewed ??= reviewedFreezes(this.#client).catch(ifUnavailable);
    const isListed = (await this.#reviewed)?.has(restrictionId(freeze));
    if (isListed === true) return true;
    if (isListed === false && freeze.kind !== 'credential') return false;
    this.#frozen ??= listedFreezes(this.#client).catch(ifUnavailable);
    return (await this.#frozen)?.has(restrictionId(freeze));
  }

  async #isOutOfUse({ kind, subject }: Restriction): Promise<boolean | undefined> {
    this.#states ??= versionStates(this.#client).catch(ifUnavailable);
    const state = (await this.#states)?.get(subject);
    if (state === undefined) return undefined;
    if (!isWithdrawn(state)) return false;
    if (kind === 'withdrawal' || isCompromised(state)) return true;
    // The listing does not say whether a destroyed version was compromised first.
    return undefined;
  }
}

async function reviewedFreezes(client: Client): Promise<Set<string>> {
  const { frozen } = await client.audit('GetAccess', {});
  return new Set(frozen.map(restrictionId));
}

async function listedFreezes(client: Client): Promise<Set<string>> {
  const { freezes } = await client.admin('ListFreezes', {});
  const keys = freezes.flatMap(({ kind, credentialKeys }) =>
    credentialKeys.map((subject) => ({ kind, subject })),
  );
  return new Set([...freezes, ...keys].map(restrictionId));
}

async function versionStates(client: Client): Promise<Map<string, KeyState>> {
  const { keys } = await client.admin('ListKeyVersions', {});
  return new Map(keys.map(({ key, version, state }) => [`${key}@${version}`, state as KeyState]));
}

async function revokedCertificates(client: Client): Promise<Set<string>> {
  const revoked = new Set<string>();
  let before = 0;
  do {
    const page = await client.admin('ListCertificates', { revoked: true, limit: MAX_LIMIT, before });
    for (const { authorityKeyId, serial } of page.certificates) revoked.add(`${authorityKeyId} ${serial}`);
    before = page.continueBefore;
  } while (before !== 0);
  return revoked;
}

function ifUnavailable(error: unknown): undefined {
  if (error instanceof LastmileError && error.reason === 'STATE_UNAVAILABLE') return undefined;
  if (isDenial(error)) return undefined;
  throw error;
}
