/** Builds a format's fixed chain, with one role at each level, from a certificate to one of the user's roots. */

import { type CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { KeyAttestation } from './attestation.ts';
import type { Certificate } from './certificate.ts';
import { oid } from './der-values.ts';
import { FETCH_AGAIN, unusable, unverified } from './refusals.ts';
import { hasKnownAlgorithm, type SignatureChecker } from './signatures.ts';

export interface Role {
  /** A noun phrase, such as "a YubiHSM's device certificate". */
  readonly name: string;
  fits(certificate: Certificate): boolean;
}

/** The roles above a chain's first certificate. The last is the root's. */
export type Shape = readonly Role[];

/** What the verification of every statement shares. */
export interface Trust {
  readonly roots: readonly Certificate[];
  readonly now: Date;
  readonly checker: SignatureChecker;
  /** The key digests of all statements, verified or not. None of these keys may sign anything in a chain. */
  readonly attestedKeys: ReadonlySet<string>;
  /** The certificates, of any format, that hold one of those keys. */
  readonly attestedCertificates: readonly Certificate[];
}

export interface Chain {
  /** From the first certificate to the root, inclusive. */
  readonly certificates: readonly Certificate[];
  readonly root: Certificate;
}

/** One key's statement in any format, not yet verified. */
export interface Statement {
  /** The same for two copies of one statement. */
  readonly id: string;
  readonly format: KeyAttestation['format'];
  readonly file: string;
  readonly publicKeySha256: string;
  /** @throws CliError */
  verify(trust: Trust): Facts & { readonly chain: Chain };
}

export type Facts = Pick<KeyAttestation, 'device' | 'deviceSerial' | 'isGenerated' | 'isExportable'>;

interface ChainRequest {
  /** The statement's file, for messages. */
  readonly file: string;
  /** The certificates that the chain may start with. There is at least one. */
  readonly starts: readonly Certificate[];
  readonly shapes: readonly Shape[];
  /** The candidates for every level but the root. */
  readonly pool: readonly Certificate[];
  /** What to do if a certificate below the root is missing. */
  readonly advice: string;
}

interface DeadEnd {
  readonly path: readonly Certificate[];
  readonly last: Certificate;
  readonly error: CliError;
}

/** Key usage, basic constraints and extended key usage. A fixed role is narrower than what they allow. */
const KNOWN_CRITICAL = ['2.5.29.15', '2.5.29.19', '2.5.29.37'].map(oid);
const CHECK_ROOT = "compare the root's SHA-256 with the vendor's; if it is right, do not trust this evidence";
const ONLY_THE_VENDOR =
  'only the attestation key that the vendor installed counts; attest the key again with that one';

/** Returns a chain, and prefers one that is valid now. @throws CliError for the attempt that came closest to a root */
export function buildChain(request: ChainRequest, trust: Trust): Chain {
  const search = new ChainSearch(request, trust);
  for (const shape of request.shapes) {
    for (const start of request.starts) search.climb([start], start, shape);
  }
  const chain = search.chains.find((found) => outOfDate(found, trust.now) === undefined) ?? search.chains[0];
  if (chain === undefined) throw search.failure();
  for (const certificate of chain.certificates) checkCriticalExtensions(certificate);
  return chain;
}

export function outOfDate({ certificates }: Chain, now: Date): string | undefined {
  const day = (time: number): string => new Date(time).toISOString().slice(0, 10);
  const end = Math.min(...certificates.map(({ notAfter }) => notAfter.getTime()));
  if (now.getTime() > end) return `its chain expired on ${day(end)}`;
  const start = Math.max(...certificates.map(({ notBefore }) => notBefore.getTime()));
  if (now.getTime() < start) return `its chain is not valid until ${day(start)}`;
  return undefined;
}

export function vouchedByAttestedKey(file: string): CliError {
  return unverified(
    file,
    'an attested key has signed part of it, and cannot vouch for another key',
    ONLY_THE_VENDOR,
  );
}

function checkCriticalExtensions({ extensions, file, subject }: Certificate): void {
  for (const [id, { isCritical }] of extensions) {
    if (isCritical && !KNOWN_CRITICAL.includes(id)) {
      throw unusable(file, `has an unknown format: "${subject}" has an unknown critical extension`);
    }
  }
}

class ChainSearch {
  readonly chains: Chain[] = [];
  readonly #request: ChainRequest;
  readonly #trust: Trust;
  readonly #intermediates: readonly Certificate[];
  #closest: DeadEnd | undefined;

  constructor(request: ChainRequest, trust: Trust) {
    this.#request = request;
    this.#trust = trust;
    // A self-issued certificate among the evidence is a copy of some root, and has no role.
    this.#intermediates = request.pool.filter(({ subjectId, issuerId }) => subjectId !== issuerId);
  }

  /** Tries every issuer of `last`, the end of `path`, in the first of the remaining roles. */
  climb(path: readonly Certificate[], last: Certificate, [role, ...above]: Shape): void {
    if (role === undefined) {
      this.chains.push({ certificates: path, root: last });
      return;
    }
    const isRoot = above.length === 0;
    const candidates = isRoot ? this.#trust.roots : this.#intermediates;
    const named = candidates.filter(({ subjectId }) => subjectId === last.issuerId);
    if (named.length === 0) this.#note({ path, last, error: this.#missing(last, role, isRoot) });
    for (const issuer of named) {
      const error = this.#rejection(last, issuer, role);
      if (error === undefined) this.climb([...path, issuer], issuer, above);
      else this.#note({ path, last, error });
    }
  }

  failure(): CliError {
    const { file } = this.#request;
    if (this.#closest === undefined) return unusable(file, 'has no certificate chain');
    const { path, last, error } = this.#closest;
    // The owner of an attested key chooses the issuer's name in what it signs, so look for the signer by key.
    const { attestedCertificates, checker } = this.#trust;
    const signed = new Set([last, ...path.slice(0, 1)]);
    for (const certificate of signed) {
      if (attestedCertificates.some(({ key }) => checker.isSignedBy(certificate, key))) {
        return vouchedByAttestedKey(file);
      }
    }
    return error;
  }

  #rejection(certificate: Certificate, issuer: Certificate, role: Role): CliError | undefined {
    const { file } = this.#request;
    if (!hasKnownAlgorithm(certificate)) {
      return unusable(
        file,
        `has an unknown format: the signature algorithm of "${certificate.subject}" is not supported`,
      );
    }
    if (!this.#trust.checker.isSignedBy(certificate, issuer.key)) {
      const advice = this.#trust.roots.includes(issuer) ? CHECK_ROOT : FETCH_AGAIN;
      return unverified(
        file,
        `the signature of "${issuer.subject}" on "${certificate.subject}" is wrong`,
        advice,
      );
    }
    if (this.#trust.attestedKeys.has(issuer.keySha256)) return vouchedByAttestedKey(file);
    if (!role.fits(issuer)) {
      return unverified(
        file,
        `its chain has "${issuer.subject}" in the place of ${role.name}`,
        ONLY_THE_VENDOR,
      );
    }
    return undefined;
  }

  #missing({ issuer }: Certificate, role: Role, isRoot: boolean): CliError {
    const { file, advice } = this.#request;
    if (!isRoot) return unusable(file, `lacks ${role.name}: its chain ends below "${issuer}"`, advice);
    return unusable(
      file,
      `needs the root "${issuer}", which was not given`,
      `get ${role.name} from the vendor, and give it with --attestation-root`,
    );
  }

  /** Keeps the longest attempt. Between equals, a failed check says more than a missing certificate. */
  #note(deadEnd: DeadEnd): void {
    this.#trust.checker.countDeadEnd();
    const rank = ({ path, error }: DeadEnd): number =>
      path.length * 2 + (error.exitCode === EXIT.unverified ? 1 : 0);
    if (this.#closest === undefined || rank(deadEnd) > rank(this.#closest)) this.#closest = deadEnd;
  }
}
