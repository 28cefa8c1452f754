/** The log, with the key on a token that signs its checkpoints, and what the broker remembers of what that key signed. */

import { join } from 'node:path';
import { LOG_SUBJECT, openAuditLog, type Sequencer } from '../audit/sequencer.ts';
import {
  formatVerifierKey,
  makeVerifierKey,
  parseNote,
  parseVerifierKey,
  verifyNote,
} from '../audit/tlog/note.ts';
import { FileStorage } from '../audit/write/file-storage.ts';
import type { LastmileConfig } from '../config/config.ts';
import { Failure } from '../failure/failure.ts';
import { everyObject, type KeyCatalog, type KeyVersion, type TokenObject } from '../keys/key-catalog.ts';
import type { StatementSigner } from '../keys/publication/key-status.ts';
import { isLoggedIn, type TokenKeys } from '../keys/token-keys.ts';
import type { StateStore } from '../state/database.ts';
import { SignedTreeMemory } from '../state/log-rows.ts';
import type { Log } from '../telemetry/log.ts';

export interface SignedLog {
  readonly audit: Sequencer;
  /** Of the keys that sign; none until one is connected. */
  verifierKeys(): readonly string[];
  /** The same key for what verifiers are told of other keys; undefined until one is connected. */
  statements(): StatementSigner | undefined;
  /**
   * Takes the log's key from a token, if there is one in the catalog. To be called again after one was made: from then on
   * the log is signed with that.
   */
  connectSigner(keys: TokenKeys): Promise<void>;
  /** To be awaited before the tokens are closed: the last checkpoint is signed by one of them. */
  close(): Promise<void>;
}

const SIGN_CHECKPOINT_MS = 5000;

/**
 * Nothing of this form is a checkpoint, which has several lines, nor the challenge of a proof, which has a zero byte: what is
 * signed as a statement can be taken for neither, whoever chose its words.
 */
const JWS_SIGNING_INPUT = /^[\w-]+\.[\w-]+$/;

/** Verifier key of a log whose checkpoints this object signs, in the form of signed notes. */
function verifierKeyOf(origin: string, { publicKey }: Pick<TokenObject, 'publicKey'>): string {
  // An Ed25519 SubjectPublicKeyInfo ends in the 32 bytes of the key (RFC 8410, section 4).
  return formatVerifierKey(makeVerifierKey(origin, publicKey.slice(-32)));
}

/** Of every key that the log ever had: what any of them signed last is the log's. */
export function verifierKeysIn(
  catalog: Pick<KeyCatalog, 'versions'>,
  { audit: { origin, key } }: Pick<LastmileConfig, 'audit'>,
): readonly string[] {
  return catalog
    .versions(key)
    .flatMap((version) => everyObject(version).map((object) => verifierKeyOf(origin, object)));
}

/**
 * Whether a key has signed nothing of the log yet. Where another one has, the log goes on under this one, and an entry says
 * so, with the last checkpoint of the one before: entries are there before anything signs them.
 */
async function isFirstOf(
  verifierKey: string,
  {
    audit,
    version,
    known,
  }: { readonly audit: Sequencer; readonly version: KeyVersion; readonly known: readonly string[] },
): Promise<boolean> {
  if (audit.failure !== undefined) return false;
  const last = await audit.reader.getCheckpoint();
  if (last === undefined) return true;
  const [signer] = verifyNote(parseNote(last.note), known.map(parseVerifierKey));
  const before = signer === undefined ? '' : formatVerifierKey(signer);
  if (before === verifierKey) return false;
  await audit.append({
    kind: 'log',
    subject: LOG_SUBJECT,
    operation: 'log.key',
    key: version.name,
    version: version.version,
    decision: 'allow',
    detail: { verifierKey, before: { verifierKey: before, checkpoint: last.note } },
  });
  return true;
}

/** Opens the log where it ended. One that cannot be gone on with is open all the same, and says so in `failure`. */
export async function openSignedLog(options: {
  readonly config: Pick<LastmileConfig, 'audit' | 'state'>;
  readonly store: StateStore;
  readonly catalog: KeyCatalog;
  readonly handedOverSize?: number | undefined;
  readonly log: Log;
}): Promise<SignedLog> {
  const { config, store, catalog, log } = options;
  const { origin, key } = config.audit;
  const signedTrees = new SignedTreeMemory(store, origin);
  const rememberSigned = (write: () => void): void => {
    try {
      write();
    } catch (error) {
      // The checkpoint itself is on disk: what is lost is that a log without it would be found out.
      log('warn', 'the newest signed tree cannot be remembered', { error: String(error) });
    }
  };
  const audit = await openAuditLog({
    storage: new FileStorage(config.audit.directory),
    origin,
    // The catalog comes before the log: a history that none of these keys signed is not to be signed by one of them.
    verifierKeys: verifierKeysIn(catalog, config),
    signedTree: signedTrees.last,
    handedOverSize: options.handedOverSize,
    onSigned: (tree) => rememberSigned(() => signedTrees.signed(tree)),
    indexPath: join(config.state, 'audit-index.db'),
    onWarning: (message, error) => log('warn', message, { error: String(error) }),
    limits: {
      publishIntervalMs: config.audit.checkpointIntervalMs,
      windowMs: config.audit.refusalWindowMs,
      quotaBytesPerHour: config.audit.refusalQuotaBytesPerHour,
    },
  });
  let verifierKey: string | undefined;
  let statements: StatementSigner | undefined;
  return {
    audit,
    verifierKeys: () => (verifierKey === undefined ? [] : [verifierKey]),
    statements: () => statements,
    connectSigner: async (keys) => {
      const version = catalog.find(key, 0);
      const object = version?.objects[0];
      if (version === undefined || object === undefined) return;
      verifierKey = verifierKeyOf(origin, object);
      const isFirst = await isFirstOf(verifierKey, {
        audit,
        version,
        known: verifierKeysIn(catalog, config),
      });
      const sign = async (bytes: Uint8Array): Promise<Uint8Array> => {
        // By the public key, and as the catalog is now: a restore may have brought it to another serial.
        const serials = (catalog.find(key, version.version)?.objects ?? [])
          .filter(({ publicKey }) => Buffer.compare(publicKey, object.publicKey) === 0)
          .map(({ tokenSerial }) => tokenSerial);
        const binding = keys
          .bindings(version.id)
          .find(({ token }) => isLoggedIn(token) && serials.includes(token.info?.serial ?? ''));
        if (binding === undefined)
          throw new Failure('TOKEN_UNREACHABLE', 'the token with the key of the log cannot be reached');
        return binding.token.sign(
          { object: binding.object, algorithm: 'Ed25519', data: bytes },
          { deadline: performance.now() + SIGN_CHECKPOINT_MS },
        );
      };
      audit.setSigner({ verifierKey, sign });
      statements = {
        publicKey: object.publicKey,
        sign: async (input) => {
          if (!JWS_SIGNING_INPUT.test(input)) throw new Error('the key of the log does not sign this');
          return await sign(Buffer.from(input, 'ascii'));
        },
      };
      // Whoever asks for the key from now on finds a checkpoint that it signed. Failures are told of, and tried again.
      if (isFirst) await audit.publish().catch(() => undefined);
    },
    close: async () => {
      await audit.close();
      rememberSigned(() => signedTrees.flush());
    },
  };
}
