/** Tracks token objects until the catalog has them, so that a crash leaves no unknown private key on a token. */

import { rm } from 'node:fs/promises';
import type { z } from 'zod';
import { AdapterError, type NewObject, type TokenAdapter } from '../../hsm-adapters/adapter.ts';
import { auditedChange } from '../audit/entry/audited-change.ts';
import type { AuditLog } from '../audit/entry/entry.ts';
import type { Remedy } from '../base/remedy.ts';
import { type Alarm, alarm } from '../common/alarms/alarm.ts';
import { explainDiskFull } from '../common/errors/disk-full.ts';
import { asFailure } from '../common/errors/failure.ts';
import { replaceFile } from '../common/fs/replace-file.ts';
import { loadStateFile } from '../common/state-files/load.ts';
import { statePath } from '../common/state-files/names.ts';
import type { UNFINISHED_OBJECTS } from '../common/state-files/schemas.ts';
import { STATE_FILES } from '../common/state-files/table.ts';
import { kindOf } from './expected-attributes.ts';
import type { KeyCatalog } from './key-catalog.ts';
import { ownershipLabel } from './new-object.ts';
import type { ObjectClaims } from './object-claims.ts';
import { isLoggedIn, SELF_TEST_RETRY_MS, type TokenKeys } from './token-keys.ts';

const RUNBOOK = 'docs/reference/token-maintenance.md#leftovers-of-an-interrupted-key-creation';
const BY_HAND = "import it, or remove it with the token's tools";

type Unfinished = z.infer<typeof UNFINISHED_OBJECTS>[number];
type Identifiers = Pick<NewObject, 'ckaId' | 'label'>;

/** Why an object stays on the list. */
interface Obstacle {
  readonly why: string;
  /** What an operator must do. Absent if the broker will remove the object itself. */
  readonly byHand?: string;
}

const MAY_BE_IMPORTED: Obstacle = {
  why: 'another broker may have imported it',
  byHand: `if no key has that CKA_ID, ${BY_HAND}`,
};

interface Raised {
  readonly record: Alarm;
  readonly ckaId?: string;
}

interface UnfinishedOptions {
  /** The state directory. */
  readonly directory: string;
  readonly catalog: KeyCatalog;
  readonly keys: Pick<TokenKeys, 'tokenOf'>;
  readonly audit: Pick<AuditLog, 'append'>;
  /** Undefined for a standalone broker. */
  readonly claims: Pick<ObjectClaims, 'claimForRemoval' | 'losses'> | undefined;
}

/** An object reference reserved for `sweep`, which `KeyAdministration` serializes. */
const REF = 0xffff_fffc;

/** `begin`, `end`, `abandon` and `sweep` must not overlap, and `sweep` must not run while a key is being created. */
export class UnfinishedObjects {
  readonly #options: UnfinishedOptions;
  #objects: readonly Unfinished[] | undefined;
  #raised: readonly Raised[] = [];
  readonly #deleted: Unfinished[] = [];

  constructor(options: UnfinishedOptions) {
    this.#options = options;
  }

  /** False once the list is known to be empty. */
  get hasWork(): boolean {
    return this.#objects?.length !== 0;
  }

  /** True if this broker is creating the object, or has yet to remove it from one of its tokens. */
  has(ckaId: string, version: number): boolean {
    const matching = this.#objects?.filter((one) => one.ckaId === ckaId && one.version === version) ?? [];
    return matching.some((one) => this.#isOnConfiguredToken(one));
  }

  /** True if a `sweep` of this process has deleted the object. A listing that overlapped the sweep may still show it. */
  hasDeleted(object: Identifiers & { readonly serial: string }): boolean {
    return this.#deleted.some((one) => one.serial === object.serial && isSame(one, object));
  }

  /** One alarm for each object that the last `sweep` had to leave, unless a key has adopted it since. */
  alarms(): readonly Alarm[] {
    const { catalog } = this.#options;
    const current = this.#raised.filter(
      ({ ckaId }) => ckaId === undefined || catalog.withCkaId(ckaId).length === 0,
    );
    const nextSweep = { untilMs: Date.now() + 2 * SELF_TEST_RETRY_MS, when: 'the cause has ended' };
    return current.map(({ record }): Alarm => ({ ...record, remedy: [...record.remedy, nextSweep] }));
  }

  /** Durably records the objects. Call it before any token. @throws Failure */
  async begin(
    key: string,
    version: number,
    object: NewObject,
    tokens: readonly TokenAdapter[],
  ): Promise<void> {
    const common = { key, version, ckaId: object.ckaId, label: ownershipLabel(object), kind: kindOf(object) };
    try {
      await this.#write([
        ...(await this.#read()),
        ...tokens.map(({ info }) => ({ ...common, serial: info!.serial })),
      ]);
    } catch (error) {
      throw explainDiskFull(asFailure(error));
    }
  }

  /** Call once the catalog has the object. Never rejects: after a failed write, `sweep` finds it in the catalog. */
  async end(object: NewObject): Promise<void> {
    await this.#write((this.#objects ?? []).filter((one) => !isSame(one, object))).catch(() => undefined);
  }

  /** Call if the catalog certainly did not get the object. Never rejects: without the mark, a cluster keeps the object. */
  async abandon(object: NewObject): Promise<void> {
    const lossesAtFailure = this.#options.claims?.losses();
    if (lossesAtFailure === undefined) return;
    const marked = (this.#objects ?? []).map((one) =>
      isSame(one, object) ? { ...one, lossesAtFailure } : one,
    );
    await this.#write(marked).catch(() => undefined);
  }

  /** Removes the listed objects that the catalog does not have, and reports those it cannot remove. Never rejects. */
  async sweep(): Promise<void> {
    const raised: Raised[] = [];
    try {
      const listed = await this.#read();
      const left: Unfinished[] = [];
      for (const object of listed) {
        const obstacle = await this.#remove(object).catch((error: unknown) => ({ why: String(error) }));
        if (obstacle === undefined) continue;
        left.push(object);
        const token = this.#options.keys.tokenOf(object.serial);
        if (token === undefined) continue;
        raised.push({ ckaId: object.ckaId, record: leftoverAlarm(token.name, object, obstacle) });
      }
      if (left.length < listed.length) await this.#write(left);
    } catch (error) {
      const record = alarm('leftover-list-unusable', {
        about: [this.#file],
        summary: `${this.#file}, the list of unfinished key creations, cannot be used: ${String(error)}`,
        remedy: [
          { page: RUNBOOK, note: 'make the file readable and writable, or delete it if it is damaged' },
        ],
      });
      raised.push({ record });
    }
    this.#raised = raised;
  }

  /** False once its device is replaced or retired. Nobody can remove the object then, but the device may return. */
  #isOnConfiguredToken({ serial }: Unfinished): boolean {
    return this.#options.keys.tokenOf(serial) !== undefined;
  }

  /** @returns why the object has to stay on the list; undefined when it is gone or belongs to a key */
  async #remove(object: Unfinished): Promise<Obstacle | undefined> {
    const { key, version, ckaId, label, kind, serial } = object;
    const { catalog, keys, audit } = this.#options;
    if (catalog.withCkaId(ckaId).length > 0) return undefined;
    const token = keys.tokenOf(serial);
    if (token === undefined || !isLoggedIn(token)) return { why: 'the token is not available' };
    try {
      await token.administration.bind(REF, label === undefined ? { ckaId, kind } : { label, kind });
      token.administration.release(REF);
    } catch (error) {
      // A token that refuses to search for a CKA_ID has no object with it.
      if (
        error instanceof AdapterError &&
        ['KEY_MISSING_ON_TOKEN', 'OPERATION_UNSUPPORTED'].includes(error.reason)
      )
        return undefined;
      throw error;
    }
    const obstacle = await this.#whyMayBeUsed(object);
    if (obstacle !== undefined) return obstacle;
    // A cluster's claim has brought the catalog up to date.
    if (catalog.withCkaId(ckaId).length > 0) return undefined;
    const detail = { token: serial, version, ckaId };
    await auditedChange(
      audit,
      { kind: 'token', subject: 'lastmile', operation: 'remove-unfinished', key, decision: 'allow', detail },
      () => token.administration.destroy({ ckaId, label, kind }),
    );
    this.#deleted.push(object);
    return undefined;
  }

  async #whyMayBeUsed(object: Unfinished): Promise<Obstacle | undefined> {
    const { catalog, claims } = this.#options;
    if (claims !== undefined) {
      // After a crash, the version may have served at a peer before the cluster lost it.
      if (object.lossesAtFailure === undefined) return MAY_BE_IMPORTED;
      return (await claims.claimForRemoval(object, object.lossesAtFailure)) ? undefined : MAY_BE_IMPORTED;
    }
    const { key, version } = object;
    // Once the catalog has this version with other objects, these can never become part of it.
    if (catalog.find(key, version) === undefined && (await catalog.nextNumber(key)) > version) {
      return { why: 'the audit log knows that version, so it may have been used', byHand: BY_HAND };
    }
    return undefined;
  }

  get #file(): string {
    return statePath(this.#options.directory, 'unfinishedObjects');
  }

  async #read(): Promise<readonly Unfinished[]> {
    this.#objects ??= await loadStateFile(STATE_FILES.unfinishedObjects, this.#file);
    return this.#objects;
  }

  async #write(objects: readonly Unfinished[]): Promise<void> {
    if (objects.length === 0) await rm(this.#file, { force: true });
    else await replaceFile(this.#file, JSON.stringify(objects));
    this.#objects = objects;
  }
}

/** An earlier leftover can have the same short CKA_ID. */
function isSame(listed: Unfinished, object: Identifiers): boolean {
  return listed.ckaId === object.ckaId && listed.label === ownershipLabel(object);
}

function leftoverAlarm(
  token: string,
  { key, version, serial, ckaId }: Unfinished,
  { why, byHand }: Obstacle,
): Alarm {
  const about = [token, ckaId];
  const summary = `an interrupted operation may have left an unused key ${key}#${version} (CKA_ID ${ckaId}) on the token with serial ${serial}; it is not removed yet: ${why}`;
  const remedy: Remedy = [
    {
      page: RUNBOOK,
      note: byHand ?? `repair token ${token}, or whatever else failed, after which the broker tries again`,
    },
  ];
  if (byHand === undefined) return alarm('leftover-not-removed', { about, summary, remedy });
  return alarm('leftover-may-be-used', { about, summary, remedy });
}
