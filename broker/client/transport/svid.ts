/** Loads the workload's X.509-SVID, and reloads it when its files change. */

import { createHash, createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { createSecureContext, type SecureContext } from 'node:tls';
import { InputFileError } from '../../base/decode.ts';
import { readPemSource, shownPath } from '../../common/text/secret-path.ts';
import type { Cause } from '../../proto/causes.ts';
import { LastmileError } from './errors.ts';

/** Paths of the PEM files for the workload's X.509-SVID, or the PEM text itself. To renew the SVID, replace the files. */
export interface SvidFiles {
  /** The certificate chain: the leaf first, then any intermediates. */
  readonly certificateFile: string;
  /** The private key, in PKCS#8. */
  readonly keyFile: string;
  /** CA certificates of the broker's trust domain. */
  readonly trustBundleFile: string;
}

/** A validated snapshot of the certificate chain, key and trust bundle. */
export interface Svid {
  readonly chain: readonly X509Certificate[];
  readonly trustBundle: readonly X509Certificate[];
  readonly privateKey: KeyObject;
  readonly isSelfSigned?: boolean;
  /** A TLS 1.3 context that presents this SVID and trusts only the trust bundle. */
  readonly secureContext: SecureContext;
  /** The latest notBefore in the chain, in milliseconds since the epoch. */
  readonly notBefore: number;
  /** The earliest notAfter in the chain, in milliseconds since the epoch. */
  readonly notAfter: number;
  /** SHA-256 over all three files, so that a change to any of them causes a new connection. */
  readonly fingerprint: string;
}

/** The PEM certificate, key and trust bundle. They may be inconsistent if they changed during the read. */
export interface Pems {
  readonly certificate: Buffer;
  readonly key: Buffer;
  readonly trustBundle: Buffer;
  readonly isSelfSigned?: true;
  /** Why no newer SVID is available. */
  readonly refusal?: LastmileError | undefined;
}

/** Supplies the PEM data from files, the Workload API or a self-signed certificate. */
export interface SvidOrigin {
  /** The origin's name in error messages. Defaults to "the files". */
  readonly place?: string;
  /** The names of its three parts in error messages. */
  readonly names: SvidFiles;
  /** @throws LastmileError; the previous SVID stays in use, unless the reason is BROKER_UNTRUSTED */
  read(): Promise<Pems>;
  close?(): void;
}

/** The blocks that OpenSSL reads: the header starts its line, so a commented-out certificate does not count. */
const PEM_CERTIFICATE = /^-----BEGIN ((?:TRUSTED |X509 )?CERTIFICATE)-----[^-]+-----END \1-----/gm;
/** Enough for several thousand CA certificates. */
const MAX_PEM_BYTES = 4 << 20;
/** How long an SVID is cached before the origin is read again. */
const CHECK_EVERY_MS = 1000;

function refused(reason: 'SVID_MISSING' | 'SVID_EXPIRED' | 'SVID_NOT_YET_VALID') {
  return (message: string, cause?: unknown): LastmileError =>
    new LastmileError(reason, message, { code: 'UNAUTHENTICATED', performed: 'no', cause });
}

/** The error for the client's own certificate, key or trust bundle, which no broker has seen. */
export function unusablePem(because: Cause, message: string, cause?: unknown): LastmileError {
  const metadata = { cause: because };
  return new LastmileError('SVID_INVALID', message, {
    code: 'UNAUTHENTICATED',
    performed: 'no',
    metadata,
    cause,
  });
}

/** Returns why `pem` could not be parsed. */
export function pemFaultOf(pem: Buffer | string): Cause {
  const isOneLine = /-----BEGIN [^\n]*-----END /.test(pem.toString());
  return isOneLine ? 'pem-without-line-breaks' : 'pem-malformed';
}

interface Contents extends Pems {
  readonly fingerprint: string;
}

function originOf(from: SvidFiles | SvidOrigin): SvidOrigin {
  if ('read' in from) return from;
  const read = async (): Promise<Pems> => {
    const [certificate, key, trustBundle] = await Promise.all([
      readPem(from.certificateFile, 'certificate'),
      readPem(from.keyFile, 'private key'),
      readPem(from.trustBundleFile, 'trust bundle'),
    ]);
    return { certificate, key, trustBundle };
  };
  const names = {
    certificateFile: shownPath(from.certificateFile),
    keyFile: shownPath(from.keyFile),
    trustBundleFile: shownPath(from.trustBundleFile),
  };
  return { names, read };
}

async function readAll(origin: SvidOrigin): Promise<Contents> {
  const pems = await origin.read();
  const { certificate, key, trustBundle } = pems;
  const hash = createHash('sha256');
  for (const pem of [certificate, key, trustBundle]) hash.update(`${pem.length}:`).update(pem);
  return { ...pems, fingerprint: hash.digest('hex') };
}

/** Normalises to UTF-8 with LF line endings. @throws LastmileError SVID_MISSING or SVID_INVALID */
export async function readPem(file: string, what: string): Promise<Buffer> {
  try {
    return Buffer.from(await readPemSource(file, MAX_PEM_BYTES));
  } catch (cause) {
    if (cause instanceof InputFileError) {
      throw unusablePem('pem-malformed', `the ${what} is not a PEM file: ${cause.message}`, cause);
    }
    const code = (cause as NodeJS.ErrnoException).code ?? 'error';
    throw refused('SVID_MISSING')(`cannot read the ${what} \`${shownPath(file)}\`: ${code}`, cause);
  }
}

function certificates(pem: Buffer, file: string): X509Certificate[] {
  const blocks = pem.toString('latin1').match(PEM_CERTIFICATE) ?? [];
  if (blocks.length === 0) {
    const why = pem.includes('-----BEGIN CERTIFICATE') ? ': it is indented, commented out or truncated' : '';
    throw unusablePem(pemFaultOf(pem), `\`${file}\` holds no PEM certificate${why}`);
  }
  try {
    return blocks.map((block) => new X509Certificate(block));
  } catch (cause) {
    throw unusablePem(pemFaultOf(pem), `\`${file}\` holds a certificate that cannot be parsed`, cause);
  }
}

function parse(contents: Contents, files: SvidFiles): Svid {
  const chain = certificates(contents.certificate, files.certificateFile);
  const trustBundle = certificates(contents.trustBundle, files.trustBundleFile);
  let privateKey: KeyObject;
  try {
    privateKey = createPrivateKey(contents.key);
  } catch (cause) {
    throw unusablePem(pemFaultOf(contents.key), `\`${files.keyFile}\` holds no private key in PEM`, cause);
  }
  if (!chain[0]!.checkPrivateKey(privateKey)) {
    throw unusablePem(
      'key-mismatch',
      `\`${files.keyFile}\` is not the private key of the certificate in \`${files.certificateFile}\``,
    );
  }
  return {
    chain,
    trustBundle,
    privateKey,
    isSelfSigned: contents.isSelfSigned === true,
    secureContext: secureContextOf(contents, files),
    notBefore: Math.max(...chain.map((certificate) => Date.parse(certificate.validFrom))),
    notAfter: Math.min(...chain.map((certificate) => Date.parse(certificate.validTo))),
    fingerprint: contents.fingerprint,
  };
}

function secureContextOf(contents: Contents, files: SvidFiles): SecureContext {
  const { certificate: cert, key, trustBundle: ca } = contents;
  try {
    return createSecureContext({ cert, key, ca, minVersion: 'TLSv1.3' });
  } catch (cause) {
    const text = `OpenSSL does not accept \`${files.certificateFile}\`, \`${files.keyFile}\` or \`${files.trustBundleFile}\``;
    throw unusablePem('pem-malformed', `${text}: ${(cause as Error).message}`, cause);
  }
}

/** @throws LastmileError SVID_MISSING or SVID_INVALID, naming the file */
export async function loadSvid(from: SvidFiles | SvidOrigin): Promise<Svid> {
  const origin = originOf(from);
  const load = async (): Promise<Svid> => parse(await readAll(origin), origin.names);
  // A renewal can switch both files between the reads of the certificate and the key.
  return 'read' in from ? await load() : await load().catch(load);
}

export interface SvidClocks {
  /** Returns monotonic milliseconds, for scheduling. */
  readonly now: () => number;
  /** Returns milliseconds since the epoch, for checking certificate validity. */
  readonly wall: () => number;
}

export const CLOCKS: SvidClocks = { now: () => performance.now(), wall: () => Date.now() };

/**
 * Rereads the origin on demand, at most once a second. Unlike a file watcher, this works on every file system, with
 * swapped symlinks and preserved timestamps, and does not keep the process alive. If the new data is unusable,
 * `refusal` holds the error and the previous SVID stays in use.
 */
export class SvidSource {
  readonly #origin: SvidOrigin;
  readonly #clocks: SvidClocks;
  #current: Svid;
  #refusal: LastmileError | undefined;
  #nextCheck: number;
  #checking: Promise<Svid> | undefined;

  private constructor(origin: SvidOrigin, clocks: SvidClocks, svid: Svid) {
    this.#origin = origin;
    this.#clocks = clocks;
    this.#current = svid;
    this.#nextCheck = clocks.now() + CHECK_EVERY_MS;
  }

  /** Takes ownership of the origin, and closes it if the first read fails. */
  static async open(from: SvidFiles | SvidOrigin, clocks: Partial<SvidClocks> = {}): Promise<SvidSource> {
    const origin = originOf(from);
    try {
      return new SvidSource(origin, { ...CLOCKS, ...clocks }, await loadSvid(from));
    } catch (error) {
      origin.close?.();
      throw error;
    }
  }

  get place(): string {
    return this.#origin.place ?? 'the files';
  }

  close(): void {
    this.#origin.close?.();
  }

  /** Why the origin's current content is not in use. Undefined if it is. */
  get refusal(): LastmileError | undefined {
    return this.#refusal;
  }

  /** Returns the cached SVID, or a promise of a fresh read if one is due. */
  current(): Svid | Promise<Svid> {
    return this.#clocks.now() < this.#nextCheck ? this.#current : this.refresh();
  }

  /** Rereads the origin now. Unusable content does not reject; the previous SVID stays in use. */
  refresh(): Promise<Svid> {
    this.#checking ??= this.#reload().finally(() => {
      this.#checking = undefined;
      this.#nextCheck = this.#clocks.now() + CHECK_EVERY_MS;
    });
    return this.#checking;
  }

  async #reload(): Promise<Svid> {
    try {
      const contents = await readAll(this.#origin);
      if (contents.fingerprint !== this.#current.fingerprint) {
        const next = parse(contents, this.#origin.names);
        this.#requireValidReplacement(next);
        this.#current = next;
      }
      this.#refusal = contents.refusal;
    } catch (error) {
      if (!(error instanceof LastmileError)) throw error;
      this.#refusal = error;
    }
    return this.#current;
  }

  /** Refuses to replace a valid SVID with one that is not valid yet (a slow clock) or has expired (an old copy). */
  #requireValidReplacement(next: Svid): void {
    const now = this.#clocks.wall();
    if (!isValidAt(this.#current, now) || isValidAt(next, now)) return;
    const file = `the certificate in \`${this.#origin.names.certificateFile}\``;
    if (now >= next.notAfter) {
      throw refused('SVID_EXPIRED')(`${file} expired at ${new Date(next.notAfter).toISOString()}`);
    }
    throw refused('SVID_NOT_YET_VALID')(
      `${file} is not valid until ${new Date(next.notBefore).toISOString()}`,
    );
  }
}

/** True if every certificate in the chain is valid at `now`, in milliseconds since the epoch. */
export function isValidAt(svid: Svid, now: number): boolean {
  return now >= svid.notBefore && now < svid.notAfter;
}
