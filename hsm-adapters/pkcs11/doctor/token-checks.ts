/** Tests a token's algorithms, session limit and throughput with temporary keys. */

import crypto from 'node:crypto';
import { setImmediate } from 'node:timers/promises';
import { ALGORITHMS, type Algorithm, purposeOf } from '../../algorithms.ts';
import { unmetRequirements } from '../../firmware.ts';
import type { Profile } from '../../profiles/profile.ts';
import type { DoctorCommand, DoctorFinding, LoadFinding } from '../../protocol/doctor-frames.ts';
import type { WorkerFailure } from '../../protocol/worker-frames.ts';
import { ckrName } from '../cryptoki/ckr.ts';
import { ckrText } from '../cryptoki/ckr-text.ts';
import { CKF } from '../cryptoki/constants.ts';
import { CkrError, type Cryptoki, type SessionHandle, type SlotHandle } from '../cryptoki/cryptoki.ts';
import { GCM_TAG_BYTES, signingMechanism } from '../cryptoki/mechanisms.ts';
import { modeOf } from '../objects/fips-mode.ts';
import { login, type Pin } from '../sessions/login.ts';
import type { SessionPool } from '../sessions/session-pool.ts';
import type { FoundToken } from '../sessions/token.ts';
import { openForObjects, openForUse, openPool } from '../sessions/token-access.ts';
import type { WorkerSession } from '../sessions/worker-session.ts';
import { RequestDispatcher } from '../worker/request-dispatcher.ts';
import { TokenRandom } from '../worker/token-random.ts';
import { type AlgorithmResult, isCreatable, keyKindOf, OverrideSearch } from './override-search.ts';
import { type ProbeKey, ProbeKeys } from './probe-keys.ts';

/** The inputs of one test run. The run logs in once and uses the same session and operation code as a worker. */
interface Examination {
  readonly cryptoki: Cryptoki;
  readonly token: FoundToken;
  readonly profile: Profile;
  readonly order: Extract<DoctorCommand, { readonly part: 'examination' }>;
  readonly pin: Pin;
  readonly tell: (finding: DoctorFinding) => void;
}

export async function runTokenChecks(examination: Examination): Promise<void> {
  const { cryptoki, token, profile, order, pin, tell } = examination;
  const objection = reasonToSkipLogin(examination);
  if (objection !== undefined) {
    pin.forget();
    tell({ kind: 'login', outcome: 'not-tried', why: objection });
    return;
  }
  tell({ kind: 'step', step: 'logging in' });
  const { anchor, refused } = openAnchor(examination);
  const { outcome, ckr, why } = login(cryptoki, anchor, pin);
  tell({ kind: 'login', outcome, ...(ckr === undefined ? {} : { why: `${ckr}, ${why}` }) });
  if (outcome !== 'accepted') return;
  tell({ kind: 'step', step: `opening ${order.sessions} sessions` });
  // Open the administration session first, because a worker also needs one in addition to its pool.
  const keys = new ProbeKeys(cryptoki, token.slot, tell);
  const probe = new TokenProbe(examination, keys);
  const search = new OverrideSearch(profile, order.overrides ?? {}, {
    keys,
    listed: cryptoki.mechanisms(token.slot),
    use: (variant, algorithm, key) => probe.use(variant, algorithm, key),
    tell,
  });
  if (refused !== undefined)
    search.adopt([{ says: 'the token refuses read-only sessions', set: { readOnlySessions: false } }]);
  const configured = search.profile;
  const opened = openAsMany(() => openForUse(cryptoki, token.slot, configured), order.sessions);
  for (const session of opened.sessions) cryptoki.closeSession(session);
  tell({ kind: 'sessions', opened: opened.sessions.length, refusedWith: opened.refusedWith });
  let results = await probe.algorithms(configured, tell);
  search.templates();
  await search.gcm();
  if (search.profile !== configured) results = await probe.algorithms(search.profile);
  search.gaps(results);
  const creatable = ALGORITHMS.filter((algorithm) => isCreatable(results.get(algorithm)!));
  tell({ kind: 'creatable', algorithms: creatable });
  await search.wrapping(creatable);
  for (const algorithm of BENCHMARKED) {
    const { key, why } = results.get(algorithm)!;
    if (key !== undefined && why === undefined)
      await probe.load(search.profile, algorithm, key, Math.max(1, opened.sessions.length));
  }
  // A worker cannot even log in with the configured profile.
  if (refused !== undefined) throw refused;
}

function openAnchor({ cryptoki, token, profile }: Examination): {
  anchor: SessionHandle;
  refused?: CkrError;
} {
  try {
    return { anchor: openForUse(cryptoki, token.slot, profile) };
  } catch (error) {
    if (!(error instanceof CkrError) || !profile.sessions.readOnly) throw error;
    return { anchor: openForObjects(cryptoki, token.slot), refused: error };
  }
}

function reasonToSkipLogin({ cryptoki, token, profile, order }: Examination): string | undefined {
  const { flags, firmware } = token.raw;
  // A diagnostic must never use up the last PIN retry and lock the token.
  if ((flags & CKF.USER_PIN_LOCKED) !== 0) return 'the PIN is locked';
  if ((flags & CKF.USER_PIN_FINAL_TRY) !== 0) return 'one more wrong PIN would lock the token';
  if (order.require === undefined) return undefined;
  // Apply the broker's requirements: a token that the broker would not log into gets no PIN here either.
  const unmet = unmetRequirements({ firmware, mode: modeOf(cryptoki, token.slot, profile) }, order.require);
  return unmet.length === 0 ? undefined : unmet.join('; ');
}

/** The two most common signing algorithms. Their relative speed varies between devices. */
const BENCHMARKED = ['ES256', 'RS256'] as const;

function openAsMany(
  open: () => SessionHandle,
  most: number,
): { readonly sessions: readonly SessionHandle[]; readonly refusedWith: string | undefined } {
  const sessions: SessionHandle[] = [];
  for (;;) {
    if (sessions.length === most) return { sessions, refusedWith: undefined };
    try {
      sessions.push(open());
    } catch (error) {
      if (!(error instanceof CkrError)) throw error;
      return { sessions, refusedWith: `${ckrName(error.ckr)}, ${ckrText(error.ckr)}` };
    }
  }
}

const MESSAGE = Buffer.from('lastmile doctor');
const AAD = Buffer.from('lastmile doctor, associated data');
const NO_DEADLINE = Number.MAX_SAFE_INTEGER;

class TokenProbe {
  readonly #cryptoki: Cryptoki;
  readonly #keys: ProbeKeys;
  readonly #order: Examination['order'];
  readonly #tell: Examination['tell'];
  readonly #slot: SlotHandle;
  readonly #answers = new Map<number, (outcome: Buffer | WorkerFailure) => void>();
  #nextId = 1;

  constructor({ cryptoki, token, order, tell }: Examination, keys: ProbeKeys) {
    this.#cryptoki = cryptoki;
    this.#keys = keys;
    this.#order = order;
    this.#tell = tell;
    this.#slot = token.slot;
  }

  /** Tries every algorithm, and passes each result to `report` as soon as it is known. */
  async algorithms(
    profile: Profile,
    report?: Examination['tell'],
  ): Promise<ReadonlyMap<Algorithm, AlgorithmResult>> {
    const results = new Map<Algorithm, AlgorithmResult>();
    for (const algorithm of ALGORITHMS) {
      this.#tell({ kind: 'step', step: `trying ${algorithm}` });
      // Lets a Stop frame in, even if the module runs every call inline.
      await setImmediate();
      const { spec, purpose } = keyKindOf(algorithm);
      const made = this.#keys.key(profile, spec, purpose);
      const { key, why } =
        'why' in made
          ? { key: undefined, why: made.why }
          : { key: made, why: await this.use(profile, algorithm, made) };
      results.set(algorithm, { key, why });
      const attributes = key?.attributes && {
        ...key.attributes,
        publicKey: Buffer.from(key.publicKey).toString('base64'),
      };
      report?.({
        kind: 'algorithm',
        algorithm,
        works: why === undefined,
        why,
        notCreated: key?.notCreated,
        attributes,
      });
    }
    return results;
  }

  /** Measures throughput with one key on an increasing number of sessions, then verifies every signature. */
  async load(profile: Profile, algorithm: 'ES256' | 'RS256', key: ProbeKey, most: number): Promise<void> {
    for (const sessions of powersUpTo(most)) {
      this.#tell({ kind: 'step', step: `${algorithm} on ${sessions} sessions at once` });
      this.#tell({ kind: 'load', load: await this.#measure(profile, algorithm, key, sessions) });
    }
  }

  async #measure(
    profile: Profile,
    algorithm: 'ES256' | 'RS256',
    key: ProbeKey,
    sessions: number,
  ): Promise<LoadFinding> {
    const { admission, pool } = this.#worker(profile, sessions);
    admission.bind(1, key.object);
    const times: number[] = [];
    const outcomes: { readonly message: Buffer; readonly signature: Buffer }[] = [];
    let failed = 0;
    const start = performance.now();
    const lane = async (): Promise<void> => {
      while (performance.now() - start < this.#order.measureMs) {
        const message = crypto.randomBytes(32);
        const digest = crypto.createHash('sha256').update(message).digest();
        const from = performance.now();
        const outcome = await this.#request((id) =>
          admission.sign(id, 1, ALGORITHMS.indexOf(algorithm), NO_DEADLINE, digest),
        );
        times.push(performance.now() - from);
        if (Buffer.isBuffer(outcome)) outcomes.push({ message, signature: outcome });
        else failed += 1;
      }
    };
    await Promise.all(Array.from({ length: sessions }, lane));
    const elapsed = performance.now() - start;
    pool.close();
    const publicKey = crypto.createPublicKey({
      key: Buffer.from(key.publicKey),
      format: 'der',
      type: 'spki',
    });
    const wrong = outcomes.filter(
      ({ message, signature }) => !verifies(algorithm, publicKey, message, signature),
    ).length;
    times.sort((a, b) => a - b);
    const at = (share: number) =>
      round(times[Math.min(times.length - 1, Math.floor(times.length * share))] ?? 0);
    return {
      algorithm,
      sessions,
      perSecond: Math.round((outcomes.length * 1000) / elapsed),
      p50Ms: at(0.5),
      p99Ms: at(0.99),
      wrong,
      failed,
    };
  }

  /** Returns the reason that the algorithm fails, or undefined if it works. */
  async use(profile: Profile, algorithm: Algorithm, key: ProbeKey): Promise<string | undefined> {
    const { admission, pool } = this.#worker(profile, 1);
    const ref = this.#nextId;
    admission.bind(ref, key.object);
    try {
      if (algorithm === 'A256GCM') return await this.#tryGcm(admission, ref);
      if (algorithm === 'RSA-OAEP-256') return await this.#tryOaep(admission, ref, key);
      return await this.#trySigning(admission, ref, algorithm, key);
    } catch (error) {
      return reasonOf(error);
    } finally {
      pool.close();
    }
  }

  async #trySigning(
    admission: RequestDispatcher,
    ref: number,
    algorithm: Algorithm,
    key: ProbeKey,
  ): Promise<string | undefined> {
    const isMessage = signingMechanism(algorithm)?.data.kind === 'message';
    const data = isMessage ? MESSAGE : crypto.createHash(hashOf(algorithm)).update(MESSAGE).digest();
    const sign = () =>
      this.#request((id) => admission.sign(id, ref, ALGORITHMS.indexOf(algorithm), NO_DEADLINE, data));
    const first = await sign();
    if (!Buffer.isBuffer(first)) return first.message;
    if (purposeOf(algorithm) === 'mac') {
      const second = await sign();
      if (!Buffer.isBuffer(second)) return second.message;
      return second.equals(first) ? undefined : 'two MACs of one message differ';
    }
    const publicKey = crypto.createPublicKey({
      key: Buffer.from(key.publicKey),
      format: 'der',
      type: 'spki',
    });
    return verifies(algorithm, publicKey, MESSAGE, first) ? undefined : 'the signature does not verify';
  }

  async #tryGcm(admission: RequestDispatcher, ref: number): Promise<string | undefined> {
    const sealed = await this.#request((id) => admission.encrypt(id, ref, NO_DEADLINE, AAD, MESSAGE));
    if (!Buffer.isBuffer(sealed)) return sealed.message;
    // A token that was expected to generate the IV may have used the zeros in the parameter.
    const again = await this.#request((id) => admission.encrypt(id, ref, NO_DEADLINE, AAD, MESSAGE));
    if (!Buffer.isBuffer(again)) return again.message;
    if (again.subarray(2).equals(sealed.subarray(2))) return 'two encryptions used the same IV';
    // u16 session · IV · ciphertext and tag.
    const ivEnd = sealed.length - MESSAGE.length - GCM_TAG_BYTES;
    const message = { iv: sealed.subarray(2, ivEnd), associatedData: AAD, sealed: sealed.subarray(ivEnd) };
    const opened = await this.#request((id) =>
      admission.decrypt(id, ref, ALGORITHMS.indexOf('A256GCM'), NO_DEADLINE, -1, message),
    );
    if (!Buffer.isBuffer(opened)) return opened.message;
    return opened.equals(MESSAGE) ? undefined : 'the decrypted data differs from the plaintext';
  }

  async #tryOaep(admission: RequestDispatcher, ref: number, key: ProbeKey): Promise<string | undefined> {
    const publicKey = crypto.createPublicKey({
      key: Buffer.from(key.publicKey),
      format: 'der',
      type: 'spki',
    });
    const sealed = crypto.publicEncrypt({ key: publicKey, oaepHash: 'sha256' }, MESSAGE);
    const none = new Uint8Array(0);
    const opened = await this.#request((id) =>
      admission.decrypt(id, ref, ALGORITHMS.indexOf('RSA-OAEP-256'), NO_DEADLINE, -1, {
        iv: none,
        associatedData: none,
        sealed,
      }),
    );
    if (!Buffer.isBuffer(opened)) return opened.message;
    return opened.equals(MESSAGE) ? undefined : 'the decrypted data differs from the plaintext';
  }

  #request(start: (id: number) => void): Promise<Buffer | WorkerFailure> {
    const id = this.#nextId;
    this.#nextId += 1;
    return new Promise((resolve) => {
      this.#answers.set(id, resolve);
      start(id);
    });
  }

  #worker(
    profile: Profile,
    sessions: number,
  ): { admission: RequestDispatcher; pool: SessionPool<WorkerSession> } {
    const pool = openPool(this.#cryptoki, this.#slot, profile, {
      sessions,
      maxQueued: sessions,
      now: () => 0,
      closeFailed: () => undefined,
    });
    const settle = (id: number, outcome: Buffer | WorkerFailure) => {
      this.#answers.get(id)?.(outcome);
      this.#answers.delete(id);
    };
    const admission = new RequestDispatcher({
      cryptoki: this.#cryptoki,
      pool,
      // Ignore the profile's declared gaps, because the test exists to find them.
      profile: { ...profile, lacks: [] },
      replies: {
        done: (id, ...parts) => settle(id, Buffer.concat(parts)),
        failed: (id, failure) => settle(id, failure),
      },
      // Report each failure and carry on. The operator decides whether the token is usable.
      trouble: { gone: () => undefined, suspect: () => undefined },
      random: new TokenRandom(this.#cryptoki),
    });
    return { admission, pool };
  }
}

function hashOf(algorithm: Algorithm): string {
  return `sha${algorithm.slice(-3)}`;
}

function verifies(algorithm: Algorithm, key: crypto.KeyObject, message: Buffer, signature: Buffer): boolean {
  if (signingMechanism(algorithm)?.data.kind === 'message')
    return crypto.verify(null, message, key, signature);
  const how = algorithm.startsWith('PS')
    ? {
        padding: crypto.constants.RSA_PKCS1_PSS_PADDING,
        saltLength: crypto.constants.RSA_PSS_SALTLEN_DIGEST,
      }
    : { dsaEncoding: 'ieee-p1363' as const };
  return crypto.verify(hashOf(algorithm), message, { key, ...how }, signature);
}

function powersUpTo(most: number): readonly number[] {
  const numbers: number[] = [];
  for (let sessions = 1; sessions < most; sessions *= 2) numbers.push(sessions);
  return [...numbers, most];
}

function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : 'not an error';
}

function round(milliseconds: number): number {
  return Math.round(milliseconds * 100) / 100;
}
