/** Validates requests to create or import a key, before any token is called. */

import type { TokenAdapter } from '../../hsm-adapters/adapter.ts';
import {
  type Algorithm,
  canonicalAlgorithmName,
  type KeyPurpose,
  type KeySpec,
  parseAlgorithm,
  specFor,
  usesRsaKey,
} from '../../hsm-adapters/algorithms.ts';
import {
  isKeyName,
  isLogKeyName,
  isRenewalCaName,
  isReservedKeyName,
  RENEWAL_CA_KEY,
} from '../../policy/names/key-name.ts';
import { isPoolKeyName, parsePoolKeyName, poolKeyType } from '../../policy/names/pool-key-name.ts';
import { lastmile, lastmileLine } from '../base/command-hint.ts';
import type { Step } from '../base/remedy.ts';
import { remedyMetadata } from '../common/alarms/remedy-text.ts';
import { Failure } from '../common/errors/failure.ts';
import { isRolledBack } from '../state/tables/key-rows.ts';
import type { KeyChanges } from '../state/tables/rotation-rows.ts';
import { FACTS } from './algorithms.ts';
import type { ExistingOptions } from './existing-object.ts';
import type { KeyCatalog, KeyVersion, Verification } from './key-catalog.ts';
import { checkLogKeySettings } from './log-key-algorithm.ts';

/** True if one faulty signature can leak a key of this type, so that every signature must be verified. */
const LEAKS_ON_FAULT: Readonly<Record<KeySpec['type'], boolean>> = {
  rsa: true,
  ed25519: true,
  'ml-dsa': true,
  ec: false,
  aes: false,
  hmac: false,
};

export interface KeyOptions {
  readonly key: string;
  /** Empty to infer it from the algorithms. */
  readonly purpose: string;
  readonly algorithms: readonly string[];
  /** Empty means `always`. */
  readonly verify: string;
  /** Allows signing raw messages and digests even if a typed signing rule names the key. Defaults to false. */
  readonly rawSigning?: boolean | undefined;
  /** 0 means unspecified. */
  readonly modulusBits?: number | undefined;
}

export interface CreateKeyOptions extends KeyOptions {
  /** Token names; empty for `defaultTokens`. */
  readonly tokens: readonly string[];
  /** 0 means 2048. */
  readonly modulusBits: number;
}

export interface ImportKeyOptions extends KeyOptions, ExistingOptions {
  /** Imports it as the named key's next version, which is unused until activated. Defaults to false. */
  readonly isNext?: boolean | undefined;
  readonly token: string;
  readonly source:
    | {
        readonly ckaId: string;
        readonly label?: undefined;
        /** Needed if the token does not expose the private key's public key. */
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

export interface NewKeyRequest {
  readonly name: string;
  readonly purpose: KeyPurpose;
  readonly algorithms: readonly Algorithm[];
  readonly spec: KeySpec;
  readonly verify: Verification;
  readonly rawSigning: boolean;
}

const invalid = (text: string): Failure => new Failure('REQUEST_INVALID', text);

export interface NewKeyContext {
  readonly catalog: Pick<KeyCatalog, 'versions' | 'logKey'>;
  /** The name of the key that signs checkpoints. */
  readonly logKey: string;
  /** True if the log key exists but is permanently lost, which allows replacing it. */
  readonly isLogKeyLost?: (() => boolean) | undefined;
}

/** Runs every check that needs no token. @throws Failure REQUEST_INVALID */
export function checkNewKey(
  { catalog, logKey, isLogKeyLost }: NewKeyContext,
  options: KeyOptions,
  modulusBits: number,
): NewKeyRequest {
  if (!isKeyName(options.key))
    throw invalid(
      'key name must be segments of a-z, A-Z, 0-9, dot, dash and underscore, with slashes between',
    );
  if (isLogKeyName(options.key, logKey) && options.key !== logKey) {
    throw invalid(
      `names under \`lastmile\` are reserved for the broker, and no rule can name them: only ${logKey}, the log key, can be created, apart from ${RENEWAL_CA_KEY}`,
    );
  }
  if (catalog.versions(options.key).length > 0 && !(options.key === logKey && isLogKeyLost?.() === true))
    throw invalid(
      options.key === logKey
        ? `key ${logKey} exists already; recreate it only if no configured token has it (remove a dead token from lastmile.yaml); while it can still sign, rotate it with ${lastmile`audit rotate-key --reason '…'`}`
        : `key ${options.key} exists already`,
    );
  const request = { name: options.key, ...settingsFrom(options, modulusBits) };
  if (options.key === logKey) checkLogKeySettings(request);
  else checkRenewalCaAlgorithm(options.key, request.algorithms.join());
  return request;
}

/** @throws Failure REQUEST_INVALID */
export function checkRenewalCaAlgorithm(name: string, algorithm: string): void {
  if (name === RENEWAL_CA_KEY && algorithm !== 'ES256') throw invalid(`${name} must be an ES256 key`);
}

/** @throws Failure REQUEST_INVALID */
export function refuseRenewalCaImport(name: string, logKey: string): void {
  if (!isRenewalCaName(name, logKey)) return;
  throw invalid(`${name} cannot be imported: anyone with a copy of it could impersonate workloads`);
}

/** A claim selects a key by the type in its name. @throws Failure REQUEST_INVALID */
export function checkPoolKeyType({ name, algorithms, spec }: NewKeyRequest): void {
  const named = parsePoolKeyName(name)?.type;
  if (named === undefined) return;
  const rsaBits = spec.type === 'rsa' ? spec.modulusBits : 0;
  if (algorithms.every((algorithm) => poolKeyType(algorithm, rsaBits) === named)) return;
  throw invalid(`${name} is the name of a pool's ${named} signing key: choose another name for this key`);
}

/** @throws Failure REQUEST_INVALID for a pool key, whose claimant has published its public key */
export function refusePoolKeyRotation(name: string): void {
  if (!isPoolKeyName(name)) return;
  throw invalid(`${name} is a pool key, which is never rotated: let its program roll over to a new key`);
}

/** Returns `templateVersion`. @throws Failure REQUEST_INVALID (unknown or reserved key); CONFLICT (next version exists) */
export function requireRotatable(
  catalog: Pick<KeyCatalog, 'versions' | 'logKey'>,
  name: string,
  changes: KeyChanges = {},
): KeyVersion {
  const newest = templateVersion(catalog.versions(name), changes.algorithm);
  if (newest === undefined || isLogKeyName(name, catalog.logKey)) {
    throw invalid('there is no such workload key');
  }
  refusePoolKeyRotation(name);
  const algorithm = changes.algorithms?.join() ?? changes.algorithm;
  if (algorithm !== undefined) checkRenewalCaAlgorithm(name, algorithm);
  if (newest.state === 'pre-activation') {
    throw new Failure('CONFLICT', `${newest.id} is prepared already, and not active yet`, {
      because: 'key-state',
    });
  }
  return newest;
}

/**
 * Returns the version that the next one inherits from, normally the newest. After a rolled-back change of settings it
 * is the active one. So it is after an abandoned change of algorithm or checks, unless `algorithm` names one of the
 * newest. With no active version, the last that had `algorithm` stands in for it.
 */
export function templateVersion(versions: readonly KeyVersion[], algorithm = ''): KeyVersion | undefined {
  const newest = newestOwn(versions);
  const hasAlgorithm = ({ algorithms }: KeyVersion): boolean => algorithms.some((one) => one === algorithm);
  const inUse =
    versions.findLast(({ state }) => state === 'active') ??
    versions.findLast((version) => hasAlgorithm(version) && !isRolledBack(version));
  if (newest === undefined || inUse === undefined || newest.state === 'pre-activation') return newest;
  if (isRolledBack(newest)) return settingsText(newest) === settingsText(inUse) ? newest : inUse;
  if (hasAlgorithm(newest)) return newest;
  if (!hasSameChecks(newest, inUse)) return inUse;
  return newest.algorithms.every((one) => inUse.algorithms.includes(one)) ? newest : inUse;
}

export function hasSameChecks(one: KeyVersion, other: KeyVersion): boolean {
  return one.verify === other.verify && one.rawSigning === other.rawSigning;
}

function settingsText({ algorithms, spec, verify, rawSigning }: KeyVersion): string {
  return JSON.stringify([algorithms, rsaBitsOf(spec), verify, rawSigning]);
}

function rsaBitsOf(spec: KeySpec): number | undefined {
  return spec.type === 'rsa' ? spec.modulusBits : undefined;
}

/** Returns the newest version, passing over adopted ones: they neither shape the next version nor hide a prepared one. */
export function newestOwn(versions: readonly KeyVersion[]): KeyVersion | undefined {
  return versions.findLast(({ provenance }) => provenance !== 'adopted') ?? versions.at(-1);
}

/** @throws Failure see `requireRotatable`; REQUEST_INVALID if the algorithms differ from the key's */
export function checkImportedNext(
  { catalog }: Pick<NewKeyContext, 'catalog'>,
  options: KeyOptions,
  modulusBits: number,
): NewKeyRequest {
  const { id, name, algorithms, verify, rawSigning, decryptOnly } = requireRotatable(catalog, options.key);
  const settings = settingsFrom({ ...options, verify: options.verify || verify, rawSigning }, modulusBits);
  // An imported AES key is decrypt-only. That is acceptable if the key already is, as after a restore.
  if (settings.spec.type === 'aes' && !decryptOnly)
    throw invalid('an imported AES key has an unknown encryption count, so it could only decrypt');
  if (settings.algorithms.toSorted().join() !== algorithms.toSorted().join())
    throw invalid(`${id} is for ${algorithms.join(', ')}, and an imported next version must match`);
  return { name, ...settings };
}

/** Applies `changes`, apart from the tokens, under the rules for a new key. @throws Failure REQUEST_INVALID */
export function nextKey(newest: KeyVersion, changes: KeyChanges): NewKeyRequest {
  const { name, purpose, spec } = newest;
  const algorithms = nextAlgorithms(newest, changes);
  const isSwitch = !isSameSet(algorithms, newest.algorithms);
  const { modulusBits, rawSigning = newest.rawSigning } = changes;
  // The new algorithm may not allow `sampled` or `never`.
  const verify = changes.verify ?? (isSwitch ? '' : newest.verify);
  const settings = settingsFrom(
    { purpose, algorithms, verify, rawSigning, modulusBits },
    modulusBits ?? rsaBitsOf(spec) ?? 2048,
  );
  // An imported MAC key may be longer than its algorithm needs.
  const keepsSpec = !isSwitch && modulusBits === undefined;
  return { name, ...settings, ...(keepsSpec && { spec }) };
}

function nextAlgorithms(newest: KeyVersion, { algorithm, algorithms }: KeyChanges): readonly string[] {
  if (algorithms !== undefined) return algorithms;
  if (algorithm === undefined) return newest.algorithms;
  const isKept = newest.algorithms.some((one) => one === canonicalAlgorithmName(algorithm));
  return isKept ? newest.algorithms : [algorithm];
}

export function isSameSet(some: readonly string[], others: readonly string[]): boolean {
  return new Set(some).symmetricDifference(new Set(others)).size === 0;
}

/** Describes a change that the version lacks, completing "it is …". Compares tokens only if `holders` names its own. */
export function unmetChange(
  version: KeyVersion,
  changes: KeyChanges,
  holders?: readonly string[],
): string | undefined {
  const { tokens, modulusBits, verify, rawSigning } = changes;
  const algorithms = nextAlgorithms(version, changes);
  if (!isSameSet(algorithms, version.algorithms)) {
    return `for ${version.algorithms.join(', ')}, not for ${algorithms.join(', ')}`;
  }
  if (modulusBits !== undefined && modulusBits !== rsaBitsOf(version.spec)) {
    return `not an RSA key of ${modulusBits} bits`;
  }
  if (verify !== undefined && verify !== version.verify) return `not in the verify mode ${verify}`;
  if (rawSigning !== undefined && rawSigning !== version.rawSigning) {
    return rawSigning ? 'closed to raw signing' : 'open to raw signing';
  }
  if (tokens === undefined || holders === undefined || isSameSet(tokens, holders)) return undefined;
  return `not on exactly the tokens ${tokens.join(', ')}`;
}

/** @throws Failure REQUEST_INVALID */
export function settingsFrom(
  options: Omit<KeyOptions, 'key'>,
  modulusBits: number,
): Omit<NewKeyRequest, 'name'> {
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
    throw invalid(`modulus_bits applies only to RSA keys, not to ${first}`);
  if (new Set(algorithms).size !== algorithms.length) throw invalid('an algorithm is named twice');
  const isRsaSignature = (one: Algorithm) => usesRsaKey(one) && FACTS[one].purpose === 'sign';
  if (algorithms.length > 1 && !algorithms.every(isRsaSignature)) {
    throw invalid('a key is for one algorithm; only RSA signature keys may have several');
  }
  const verify = options.verify === '' ? 'always' : options.verify;
  if (verify !== 'always' && verify !== 'sampled' && verify !== 'never')
    throw invalid('verify must be always, sampled or never');
  if (verify !== 'always' && LEAKS_ON_FAULT[spec.type]) {
    throw invalid(`verify: ${verify} is refused for ${spec.type}: one faulty signature can leak the key`);
  }
  const rawSigning = options.rawSigning === true;
  if (rawSigning && purpose !== 'sign') throw invalid('raw_signing is for keys that sign');
  return { purpose, algorithms, spec, verify, rawSigning };
}

/** True if an existing object suits the algorithm. A MAC key may be longer than the hash, but not shorter. */
export function specSatisfies(found: KeySpec, needed: KeySpec): boolean {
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

/** @throws Failure OPERATION_UNSUPPORTED if a token lacks one of the key's algorithms */
export function requireAlgorithmSupport(
  { name: key, algorithms }: Pick<NewKeyRequest, 'name' | 'algorithms'>,
  tokens: readonly TokenAdapter[],
): void {
  for (const { name, info } of tokens) {
    const lacking = algorithms.find((algorithm) => !info!.algorithms.includes(algorithm));
    if (lacking === undefined) continue;
    // The renewal CA is never Ed25519, so only the log key gets this hint.
    const needsEs256 = isReservedKeyName(key) && lacking === 'Ed25519';
    const hint = needsEs256 ? '; use ES256 for the log key' : '';
    throw new Failure(
      'OPERATION_UNSUPPORTED',
      `${lacking}: token ${name} (${info!.model}) does not support it${hint}`,
      {
        because: 'token-unsupported',
        metadata: remedyMetadata(needsEs256 ? es256LogKeySteps(key, name) : []),
      },
    );
  }
}

function es256LogKeySteps(key: string, token: string): Step[] {
  return [
    {
      command: lastmileLine`audit rotate-key --token ${token} --algorithm ES256 --reason '…'`,
      when: 'the log has a key',
    },
    {
      command: lastmileLine`keys create ${key} --purpose sign --algorithm ES256 --token ${token}`,
      when: 'it has none',
    },
  ];
}
