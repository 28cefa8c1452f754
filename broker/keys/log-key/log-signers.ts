/**
 * Keeps the audit log's signers and key lists consistent with the catalog.
 *
 * The active version of the log key signs. The next version also signs once a key list announces it. When that version
 * becomes active too, the old one signs the handover. All of this is derived from the catalog and the log, so `sync`
 * can finish after a crash.
 */

import { AdapterError, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import { type CheckpointSigner, signNote, UnsignedError } from '../../audit/publish/signers.ts';
import { LOG_SUBJECT, type Sequencer } from '../../audit/sequencer.ts';
import { parseTreeHead } from '../../audit/tlog/checkpoint.ts';
import {
  formatKeyList,
  hasSignatureLineFor,
  KEY_LIST_OPERATION,
  type KeyList,
  parseKeyList,
} from '../../audit/tlog/key-list.ts';
import {
  formatVerifierKey,
  parseNote,
  parseVerifierKey,
  verifierKeyFromSpki,
} from '../../audit/tlog/note.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { Failure } from '../../common/errors/failure.ts';
import { ecdsaToDer, sha256 } from '../algorithms.ts';
import { everyObject, type KeyCatalog, type KeyVersion, type TokenObject } from '../key-catalog.ts';
import { isInService } from '../key-state.ts';
import { logKeyAlgorithm } from '../log-key-algorithm.ts';
import { STATUS_MAX_AGE_SECONDS } from '../publication/key-set.ts';
import type { StatementSigner } from '../publication/key-status.ts';
import { isLost } from '../replicas.ts';
import { type Binding, isLoggedIn, type TokenKeys } from '../token-keys.ts';

const SIGN_MS = 5000;
/** A retired key stays in /jwks.json until the last key-status list that it signed has been replaced and has left the caches. */
const RETIRED_PUBLISHED_MS = 2 * STATUS_MAX_AGE_SECONDS * 1000;

/**
 * Provides domain separation. Checkpoints and key lists contain newlines, and self-test challenges contain a zero byte,
 * so a signed statement cannot be mistaken for one of them, even with attacker-chosen content.
 */
const JWS_SIGNING_INPUT = /^[\w-]+\.[\w-]+$/;

export function verifierKeyOf(origin: string, { publicKey }: Pick<TokenObject, 'publicKey'>): string {
  return formatVerifierKey(verifierKeyFromSpki(origin, publicKey));
}

interface Signer extends CheckpointSigner {
  readonly version: KeyVersion;
  readonly publicKey: Uint8Array;
  /** Returns the signature as JWS carries it, which is r‖s for ECDSA. */
  signRaw(message: Uint8Array): Promise<Uint8Array>;
}

/** What one `sync` reads from the catalog and the log before it changes anything. */
interface Snapshot {
  readonly active: Signer;
  /** The version that awaits activation. */
  readonly next: Signer | undefined;
  /** Earlier versions that are still active and can sign. */
  readonly leaving: readonly Signer[];
  /** The note of the last checkpoint. */
  readonly checkpoint: string | undefined;
  /** Oldest first. */
  readonly lists: readonly KeyList[];
}

type HandoverOutcome =
  /** No earlier version can hand over, or one already has. */
  | { readonly kind: 'not-due' }
  /** The outdated version has named the active one as its successor. The handover is still to come. */
  | { readonly kind: 'announced'; readonly list: KeyList }
  | { readonly kind: 'handed-over'; readonly list: KeyList };

export class LogSigners {
  readonly key: string;
  /** True in a cluster, where another broker may have replaced the key. */
  isShared = false;
  outcome: 'done' | 'failed' | undefined;
  readonly #audit: Sequencer;
  readonly #catalog: KeyCatalog;
  readonly #work = new SerialWork();
  /** The active version first. */
  #signers: readonly Signer[] = [];

  constructor(key: string, audit: Sequencer, catalog: KeyCatalog) {
    this.key = key;
    this.#audit = audit;
    this.#catalog = catalog;
  }

  /** Returns the current signers' verifier keys, active version first. Empty before the first `sync`. */
  verifierKeys(): readonly string[] {
    return this.#signers.map(({ verifierKey }) => verifierKey);
  }

  /** Returns a signer that uses the active version to sign published statements about other keys. */
  statements(): StatementSigner | undefined {
    const [signer] = this.#signers;
    if (signer === undefined) return undefined;
    const isBeside = ({ version, state, stateSince }: KeyVersion): boolean =>
      state === 'deactivated'
        ? version < signer.version.version && Date.now() < Date.parse(stateSince) + RETIRED_PUBLISHED_MS
        : version !== signer.version.version && isInService(state);
    return {
      publicKey: signer.publicKey,
      otherKeys: this.#catalog
        .versions(this.key)
        .filter(isBeside)
        .flatMap(({ objects }) => objects[0]?.publicKey ?? []),
      sign: async (input) => {
        if (!JWS_SIGNING_INPUT.test(input))
          throw new Error('the log key signs only JWS signing input as a statement');
        return await signer.signRaw(Buffer.from(input, 'ascii'));
      },
    };
  }

  /** Call at startup and after each log key change. An AuditError over a key list still leaves the signers set. */
  sync(keys: TokenKeys): Promise<void> {
    this.outcome ??= 'done';
    return this.#work.inTurn('', async () => {
      this.outcome = 'failed';
      await this.#sync(keys);
      this.outcome = 'done';
    });
  }

  async #sync(keys: TokenKeys): Promise<void> {
    const snapshot = await this.#readSnapshot(keys);
    if (snapshot === undefined) return;
    const { active, checkpoint, lists } = snapshot;
    await this.#refuseRetired(snapshot);
    // A lost key cannot sign a key list or a checkpoint, so nothing is handed to it or published.
    if (isLost(active.version, keys)) return this.#setAnnouncedSigners(snapshot, lists.at(-1));

    const last = await this.#handOver(snapshot, keys);
    try {
      if (last?.key !== active.verifierKey && checkpoint !== undefined) {
        await this.#auditKeyBreak(active, checkpoint);
      }
    } finally {
      this.#setAnnouncedSigners(snapshot, last);
    }
    await this.#announceNext(snapshot, last);
  }

  /** Returns undefined if the log has no active key. */
  async #readSnapshot(keys: TokenKeys): Promise<Snapshot | undefined> {
    // The later steps depend on which versions are lost. In a cluster, a retired one may still sign a handover.
    const needed = this.#catalog
      .versions(this.key)
      .filter(({ state }) => this.isShared || isInService(state));
    await Promise.all(needed.map((version) => keys.test(version)));
    const inUse = this.#catalog.find(this.key, 0);
    if (inUse?.objects[0] === undefined) return undefined;
    const active = this.#signerOf(inUse, keys);
    const newest = this.#catalog.versions(this.key).at(-1);
    const next = newest?.state === 'pre-activation' ? this.#signerOf(newest, keys) : undefined;
    const checkpoint = (await this.#audit.reader.getCheckpoint())?.note;
    const leaving = this.#catalog
      .versions(this.key)
      .filter((one) => one.version < inUse.version && one.state === 'active' && !isLost(one, keys))
      .map((one) => this.#signerOf(one, keys));
    // An unreadable old bundle blocks a rotation, but must not stop checkpoint signing.
    const lists = await this.#loadKeyLists().catch((error: unknown) => {
      this.#setSigners([...leaving, active]);
      throw error;
    });
    return { active, next, leaving, checkpoint, lists };
  }

  /** The active key can be a retired one if an operator rebinds the wrong key after restoring an older state. */
  async #refuseRetired({ active: { version, verifierKey }, lists }: Snapshot): Promise<void> {
    if (!lists.some(({ retired }) => retired.includes(verifierKey))) return;
    this.#setSigners([]);
    await this.#catalog.changeStates([version], 'deactivated');
    throw new AuditError('KEY_UNUSABLE', `${version.id} is deactivated: a key list has retired that key`);
  }

  /** Hands the log over to the active version if an earlier one can do so. Returns the log's last key list. */
  async #handOver(snapshot: Snapshot, keys: TokenKeys): Promise<KeyList | undefined> {
    const outdated = this.#outdatedSigner(snapshot, keys);
    let last = snapshot.lists.at(-1);
    for (;;) {
      const outcome = await this.#attemptHandover(snapshot, outdated, last);
      if (outcome.kind === 'not-due') return last;
      if (outcome.kind === 'handed-over') return outcome.list;
      last = outcome.list;
    }
  }

  /** Appends at most one key list: the announcement that this broker missed, or else the handover. */
  async #attemptHandover(
    { active, leaving }: Snapshot,
    outdated: Signer | undefined,
    last: KeyList | undefined,
  ): Promise<HandoverOutcome> {
    const key = active.verifierKey;
    if (outdated !== undefined && successorOf(outdated, last) !== key) {
      this.#setSigners([outdated]);
      return { kind: 'announced', list: await this.#appendAnnouncement(outdated, key, last) };
    }
    // Only the version that announced the active one may hand over to it.
    const old = outdated ?? leaving.find((signer) => successorOf(signer, last) === key);
    if (old === undefined) return { kind: 'not-due' };
    // Both sign until a checkpoint covers the list: verifiers need the old key before it, and the new key after.
    this.#setSigners([old, active]);
    const list = await this.#appendKeyList(old, { key, retired: [old.verifierKey] });
    await this.#audit.publish();
    return { kind: 'handed-over', list };
  }

  /** A next key stops signing before its retirement is listed, and starts only after its announcement is durable. */
  #setAnnouncedSigners({ active, next }: Snapshot, last: KeyList | undefined): void {
    const isAnnounced = next !== undefined && next.verifierKey === successorOf(active, last);
    this.#setSigners(isAnnounced ? [active, next] : [active]);
  }

  /** Announces the next version, or retires one that was rolled back, and sets the final signers. */
  async #announceNext({ active, next, checkpoint }: Snapshot, last: KeyList | undefined): Promise<void> {
    const isDue = next?.verifierKey !== successorOf(active, last);
    if (isDue) await this.#appendAnnouncement(active, next?.verifierKey, last);
    const signers = next === undefined ? [active] : [active, next];
    this.#setSigners(signers);
    // Publish, so that clients find a checkpoint signed by the keys they fetch, and new copies include the list.
    if (isDue || !isSignedByExactly(checkpoint, signers)) await this.#audit.publish();
  }

  /** Names `next` as the successor of `by`, and retires the successor that `last` named. */
  #appendAnnouncement(by: Signer, next: string | undefined, last: KeyList | undefined): Promise<KeyList> {
    const replaced = successorOf(by, last);
    return this.#appendKeyList(by, {
      key: by.verifierKey,
      next,
      retired: replaced === undefined ? [] : [replaced],
    });
  }

  /**
   * Returns the earlier version that still signs this broker's log, if any. A retired version still signs a handover,
   * so that verifiers of a broker that was down can reach the new key. A compromised version never does.
   */
  #outdatedSigner({ active, checkpoint, lists }: Snapshot, keys: TokenKeys): Signer | undefined {
    if (!this.isShared || checkpoint === undefined) return undefined;
    const signing = this.#catalog
      .versions(this.key)
      .filter(({ objects }) => objects.length > 0)
      .map((one) => this.#signerOf(one, keys))
      .filter(({ verifierKey }) => !lists.some(({ retired }) => retired.includes(verifierKey)))
      .find(({ verifierKey }) => hasSignatureLineFor(checkpoint, [parseVerifierKey(verifierKey)]));
    if (signing === undefined || signing.version.version >= active.version.version) return undefined;
    const { version } = signing;
    return ['active', 'deactivated'].includes(version.state) && !isLost(version, keys) ? signing : undefined;
  }

  /** True if the log contains a handover to this version. A restored catalog may not show it. */
  async isHandedTo({ objects }: KeyVersion): Promise<boolean> {
    const vkeys = objects.map((object) => verifierKeyOf(this.#audit.origin, object));
    return (await this.#loadKeyLists()).some(({ key }) => vkeys.includes(key));
  }

  #setSigners(signers: readonly Signer[]): void {
    this.#signers = signers;
    this.#audit.setSigner(signers[0], ...signers.slice(1));
  }

  /** Oldest first. */
  async #loadKeyLists(): Promise<readonly KeyList[]> {
    return (await this.#audit.reader.loadKeyLists()).map(parseKeyList);
  }

  async #appendKeyList(by: Signer, named: Pick<KeyList, 'key' | 'next' | 'retired'>): Promise<KeyList> {
    // Wait for a checkpoint that is still being signed, so that the list's tree is at least as large.
    await this.#audit.publish();
    const { note } = (await this.#audit.reader.getCheckpoint())!;
    const text = formatKeyList({ ...parseTreeHead(parseNote(note).text), ...named });
    const list = await signNote(text, [by]).catch((cause: unknown) => {
      if (!(cause instanceof UnsignedError)) throw cause;
      throw new AuditError(cause.reason, `${by.version.id} cannot sign the key list now`, cause);
    });
    await this.#audit.append({ ...entryOf(by), operation: KEY_LIST_OPERATION, detail: { list } });
    await this.#audit.reader.loadKeyLists();
    return parseKeyList(list);
  }

  /** If no key list links the last checkpoint's key to this one, that key was lost. Audit this before signing. */
  async #auditKeyBreak(active: Signer, checkpoint: string): Promise<void> {
    const { verifierKey } = active;
    const known = this.#catalog.versions(this.key).flatMap(everyObject);
    // Use the oldest signer. A next key that only signed alongside it has not vouched for anything.
    const before =
      known
        .map((object) => verifierKeyOf(this.#audit.origin, object))
        .find((vkey) => hasSignatureLineFor(checkpoint, [parseVerifierKey(vkey)])) ?? '';
    if (before === verifierKey || this.#audit.failure !== undefined) return;
    const detail = { verifierKey, before: { verifierKey: before, checkpoint } };
    await this.#audit.append({ ...entryOf(active), operation: 'log.key', detail });
  }

  #signerOf(version: KeyVersion, keys: TokenKeys): Signer {
    const { publicKey } = version.objects[0]!;
    // Reread the catalog, because a restore may have moved the key to another token serial.
    const now = (): KeyVersion => this.#catalog.find(this.key, version.version) ?? version;
    const algorithm = logKeyAlgorithm(publicKey);
    const signRaw = async (message: Uint8Array): Promise<Uint8Array> => {
      const serials = now()
        .objects.filter((object) => Buffer.compare(object.publicKey, publicKey) === 0)
        .map(({ tokenSerial }) => tokenSerial);
      const holders = serials.flatMap((serial) => keys.tokenOf(serial) ?? []);
      return await withFailover(keys, now(), holders, ({ token, object, permitted }) => {
        const takesDigest = algorithm === 'ES256' && permitted?.ES256 !== 'message';
        return token.sign(
          { object, algorithm, data: takesDigest ? sha256(message) : message },
          { deadline: performance.now() + SIGN_MS, isOwn: true },
        );
      });
    };
    return {
      version,
      publicKey,
      verifierKey: verifierKeyOf(this.#audit.origin, { publicKey }),
      // Verifiers reject a checkpoint without the active key's signature, so only the next key is optional.
      isOptional: () => version.state === 'pre-activation',
      signRaw,
      sign: algorithm === 'ES256' ? (message) => signRaw(message).then(ecdsaToDer) : signRaw,
    };
  }
}

/** Returns the verifier key that `list` announces as the successor of `signer`, if any. */
function successorOf(signer: Signer, list: KeyList | undefined): string | undefined {
  return list?.key === signer.verifierKey ? list.next : undefined;
}

function isSignedByExactly(checkpoint: string | undefined, signers: readonly Signer[]): boolean {
  if (checkpoint === undefined) return false;
  if (parseNote(checkpoint).signatures.length !== signers.length) return false;
  return signers.every(({ verifierKey }) => hasSignatureLineFor(checkpoint, [parseVerifierKey(verifierKey)]));
}

/** Tries each token that holds the log key. It bypasses the pool, because a drained or frozen token signs too. */
async function withFailover(
  keys: TokenKeys,
  version: KeyVersion,
  holders: readonly TokenAdapter[],
  sign: (binding: Binding) => Promise<Uint8Array>,
): Promise<Uint8Array> {
  let failure: unknown = new Failure('TOKEN_UNREACHABLE', 'the token that holds the log key is unreachable');
  let untried = holders;
  for (;;) {
    await keys.test(version, untried);
    const binding = keys
      .bindings(version.id)
      .find(({ token }) => isLoggedIn(token) && untried.includes(token));
    if (binding === undefined) throw failure;
    try {
      return await sign(binding);
    } catch (error) {
      if (!(error instanceof AdapterError)) throw error;
      // The next checkpoint looks for the object again.
      if (error.reason === 'KEY_MISSING_ON_TOKEN') keys.refused(binding, version.id, error.message);
      failure = error;
      untried = untried.filter((token) => token !== binding.token);
    }
  }
}

function entryOf({ version: { name, version } }: Signer) {
  return { kind: 'log', subject: LOG_SUBJECT, key: name, version, decision: 'allow' } as const;
}
