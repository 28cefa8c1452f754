/** What operators ask for when they make or import a key, checked before a token is asked. */

import type { TokenAdapter } from '../../hsm-adapters/adapter.ts';
import {
  type Algorithm,
  currentName,
  type KeyPurpose,
  type KeySpec,
  parseAlgorithm,
  specFor,
} from '../../hsm-adapters/algorithms.ts';
import { isKeyName, isReservedKeyName } from '../../policy/names/key-name.ts';
import { lastmile } from '../common/command-hint.ts';
import { Failure } from '../common/errors/failure.ts';
import { FACTS } from './algorithms.ts';
import type { ExistingOptions } from './existing-object.ts';
import type { KeyCatalog, KeyVersion, Verification } from './key-catalog.ts';

/** What an operator says of a key that is to be, whether it is made or imported. */
export interface KeyOptions {
  readonly key: string;
  /** Empty: what its algorithms are for. */
  readonly purpose: string;
  readonly algorithms: readonly string[];
  /** Empty: always. */
  readonly verify: string;
  /** Bare messages and digests are signed although a rule of typed signing names the key. Default no. */
  readonly rawSigning?: boolean | undefined;
  /** 0: not said. */
  readonly modulusBits?: number | undefined;
}

export interface CreateKeyOptions extends KeyOptions {
  /** Names; empty: all that serve. */
  readonly tokens: readonly string[];
  /** 0: 2048. */
  readonly modulusBits: number;
}

export interface ImportKeyOptions extends KeyOptions, ExistingOptions {
  /** As the next version of the key of that name, used for nothing before it is activated. Default no. */
  readonly isNext?: boolean | undefined;
  readonly token: string;
  readonly source:
    | {
        readonly ckaId: string;
        readonly label?: undefined;
        /** Of a private key whose public half the token does not show. */
        readonly publicKeyPem?: string | undefined;
      }
    | {
        readonly label: string;
        readonly ckaId?: undefined;
        readonly publicKeyPem?: string | undefined;
      }
    | {
        readonly blob: Uint8Array;
        readonly unwrappingKeyId: string;
        readonly mechanism: string;
        readonly publicKeyPem: string;
      };
}

/** `KeyOptions`, read and allowed. */
export interface NewKeyRequest {
  readonly name: string;
  readonly purpose: KeyPurpose;
  readonly algorithms: readonly Algorithm[];
  readonly spec: KeySpec;
  readonly verify: Verification;
  readonly rawSigning: boolean;
}

const invalid = (text: string): Failure => new Failure('REQUEST_INVALID', text);

/** What a request has to fit in with. */
export interface KeyPlace {
  readonly catalog: Pick<KeyCatalog, 'versions'>;
  /** Of the key that signs the log's checkpoints: of the broker's own names the one that an operator makes. */
  readonly logKey: string;
  /** Whether that one is there, and lost for good: then another may take its place. */
  readonly isLogKeyLost?: (() => boolean) | undefined;
}

/**
 * Everything that can be refused before a token is asked. `modulusBits`: of an RSA key.
 *
 * @throws Failure REQUEST_INVALID
 */
export function checkNewKey(
  { catalog, logKey, isLogKeyLost }: KeyPlace,
  options: KeyOptions,
  modulusBits: number,
): NewKeyRequest {
  if (!isKeyName(options.key))
    throw invalid(
      'key name must be segments of a-z, A-Z, 0-9, dot, dash and underscore, with slashes between',
    );
  if (isReservedKeyName(options.key) && options.key !== logKey)
    throw invalid(
      `names under \`lastmile\` are the broker's own, and no rule can name them: of these only ${logKey}, the key of the log, is made`,
    );
  if (catalog.versions(options.key).length > 0 && !(options.key === logKey && isLogKeyLost?.() === true))
    throw invalid(
      options.key === logKey
        ? `key ${logKey} exists already; another takes its place only when no configured token has it any more (take a dead token out of lastmile.yaml), or, while it still signs, by ${lastmile`audit rotate-key --reason '…'`}`
        : `key ${options.key} exists already`,
    );
  const settings = settingsFrom(options, modulusBits);
  const [first] = settings.algorithms;
  if (options.key === logKey && first !== 'Ed25519')
    throw invalid(`${logKey} signs the checkpoints of the log: its algorithm is Ed25519, not ${first}`);
  return { name: options.key, ...settings };
}

/**
 * `modelOf` a key that can have another version.
 *
 * @throws Failure REQUEST_INVALID when there is no such key; CONFLICT when its next version is there already
 */
export function replaceable(catalog: Pick<KeyCatalog, 'versions'>, name: string, algorithm = ''): KeyVersion {
  const newest = modelOf(catalog.versions(name), algorithm);
  if (newest === undefined || isReservedKeyName(name)) throw invalid('there is no such key of workloads');
  if (newest.state === 'pre-activation')
    throw new Failure('CONFLICT', `${newest.id} is prepared already, and not active yet`);
  return newest;
}

/**
 * The version whose settings and tokens the next one gets: the newest. After a switch to another algorithm that was rolled back or
 * given up it is the version in use, so that the other algorithm comes back only where `algorithm` names it; where none is in
 * use, the last that had `algorithm`.
 */
export function modelOf(versions: readonly KeyVersion[], algorithm = ''): KeyVersion | undefined {
  const newest = versions.at(-1);
  const inUse =
    versions.findLast(({ state }) => state === 'active') ??
    versions.findLast(({ algorithms }) => algorithms.some((one) => one === algorithm));
  if (inUse === undefined || newest?.state === 'pre-activation') return newest;
  return newest?.algorithms.every((one) => one === algorithm || inUse.algorithms.includes(one))
    ? newest
    : inUse;
}

/**
 * The next version of a key from an object that is there, or from a blob.
 *
 * @throws Failure as `replaceable` does; REQUEST_INVALID when it is for something else than the key
 */
export function checkImportedNext(
  { catalog }: Pick<KeyPlace, 'catalog'>,
  options: KeyOptions,
  modulusBits: number,
): NewKeyRequest {
  const { id, name, algorithms, verify, rawSigning, decryptOnly } = replaceable(catalog, options.key);
  const settings = settingsFrom({ ...options, verify: options.verify || verify, rawSigning }, modulusBits);
  // A key that only decrypts, as after a restore, loses nothing by it.
  if (settings.spec.type === 'aes' && !decryptOnly)
    throw invalid(
      'how often an AES key was used elsewhere is unknown: it would decrypt, and encrypt nothing',
    );
  if (settings.algorithms.toSorted().join() !== algorithms.toSorted().join())
    throw invalid(`${id} is for ${algorithms.join(', ')}, and so is the next version that is imported`);
  return { name, ...settings };
}

/**
 * What the next version of a key is made like: as the newest one, but for what another algorithm needs otherwise.
 *
 * @param algorithm empty: the same
 * @throws Failure REQUEST_INVALID
 */
export function nextKey(newest: KeyVersion, algorithm: string): NewKeyRequest {
  const { name, purpose, algorithms, spec, verify, rawSigning } = newest;
  const same = { name, purpose, algorithms, spec, verify, rawSigning };
  if (algorithm === '' || algorithms.some((one) => one === currentName(algorithm))) return same;
  if (purpose !== 'sign') throw invalid('only a key that signs goes over to another algorithm');
  const modulusBits = spec.type === 'rsa' ? spec.modulusBits : 2048;
  // What is verified now and then, or never, may have to be verified always.
  return {
    ...same,
    ...settingsFrom({ purpose, algorithms: [algorithm], verify: '', rawSigning }, modulusBits),
  };
}

/** @throws Failure REQUEST_INVALID */
function settingsFrom(options: Omit<KeyOptions, 'key'>, modulusBits: number): Omit<NewKeyRequest, 'name'> {
  const algorithms = options.algorithms.map((name) => {
    const algorithm = parseAlgorithm(name);
    if (algorithm === undefined)
      throw invalid(
        `algorithm ${JSON.stringify(name.slice(0, 32))} is not known: use JOSE's names, such as ES256`,
      );
    return algorithm;
  });
  const [first] = algorithms;
  if (first === undefined) throw invalid('a key needs at least one algorithm');
  const purpose = FACTS[first].purpose;
  if (options.purpose !== '' && options.purpose !== purpose)
    throw invalid(`${first} is for ${purpose}, not ${options.purpose.slice(0, 32)}`);
  const spec = specFor(first, modulusBits);
  if (spec.type === 'rsa' && ![2048, 3072, 4096].includes(spec.modulusBits))
    throw invalid('an RSA key has 2048, 3072 or 4096 bits');
  if (spec.type !== 'rsa' && options.modulusBits !== undefined && options.modulusBits !== 0)
    throw invalid(`modulus_bits is of RSA keys: a key for ${first} has none`);
  if (new Set(algorithms).size !== algorithms.length) throw invalid('an algorithm is named twice');
  const isRsaSignature = spec.type === 'rsa' && purpose === 'sign';
  if (
    algorithms.length > 1 &&
    !(
      isRsaSignature &&
      algorithms.every(
        (a) => a.startsWith('RS2') || a.startsWith('RS3') || a.startsWith('RS5') || a.startsWith('PS'),
      )
    )
  ) {
    throw invalid('a key is for one algorithm; only RSA signature keys may have several');
  }
  const verify = options.verify === '' ? 'always' : options.verify;
  if (verify !== 'always' && verify !== 'sampled' && verify !== 'never')
    throw invalid('verify must be always, sampled or never');
  if (verify !== 'always' && ['rsa', 'ed25519', 'ml-dsa'].includes(spec.type)) {
    throw invalid(`verify: ${verify} is refused for ${spec.type}: one faulty signature can leak the key`);
  }
  const rawSigning = options.rawSigning === true;
  if (rawSigning && purpose !== 'sign') throw invalid('raw_signing is for keys that sign');
  return { purpose, algorithms, spec, verify, rawSigning };
}

/** Whether an object that is there is one that the algorithm takes: a MAC key may be longer than the hash, not shorter. */
export function fits(found: KeySpec, needed: KeySpec): boolean {
  switch (needed.type) {
    case 'hmac':
      return found.type === 'hmac' && found.bytes >= needed.bytes;
    case 'ec':
      return found.type === 'ec' && found.curve === needed.curve;
    case 'rsa':
      return found.type === 'rsa' && found.modulusBits === needed.modulusBits;
    case 'aes':
      return found.type === 'aes' && found.bytes === needed.bytes;
    case 'ed25519':
      return found.type === 'ed25519';
    case 'ml-dsa':
      return found.type === 'ml-dsa' && found.set === needed.set;
    default:
      return needed satisfies never;
  }
}

/** @throws Failure OPERATION_UNSUPPORTED when one of the tokens does not do what the key is for */
export function refuseLacking(
  { algorithms }: Pick<NewKeyRequest, 'algorithms'>,
  tokens: readonly TokenAdapter[],
): void {
  for (const { name, info } of tokens) {
    const lacking = algorithms.find((algorithm) => !info!.algorithms.includes(algorithm));
    if (lacking !== undefined)
      throw new Failure('OPERATION_UNSUPPORTED', `${lacking}: token ${name} (${info!.model}) does not do it`);
  }
}
