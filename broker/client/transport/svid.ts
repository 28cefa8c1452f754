/** The workload's own X.509-SVID, read again when its files change. */

import { createHash, createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { createSecureContext, type SecureContext } from 'node:tls';
import { InputFileError } from '../../common/text/decode.ts';
import { readText } from '../../common/text/read-file.ts';
import { LastmileError } from './errors.ts';

/** Where the workload's own X.509-SVID lies. All three are PEM; whoever rotates them replaces the files. */
export interface SvidFiles {
  /** Leaf first, then intermediates. */
  readonly certificateFile: string;
  /** PKCS#8. */
  readonly keyFile: string;
  /** CA certificates of the broker's trust domain. */
  readonly trustBundleFile: string;
}

/** One consistent reading of the three files. */
export interface Svid {
  readonly chain: readonly X509Certificate[];
  readonly trustBundle: readonly X509Certificate[];
  readonly privateKey: KeyObject;
  /** No X.509-SVID at all, but a certificate that this client made over its own key. */
  readonly isSelfSigned?: boolean;
  /** TLS 1.3 with the workload's own SVID, and nothing but the trust bundle as roots. */
  readonly secureContext: SecureContext;
  /** The chain holds from here, milliseconds since the epoch, */
  readonly notBefore: number;
  /** and until here: the earliest end of its certificates. */
  readonly notAfter: number;
  /** SHA-256 over all three files: a change of any is another SVID to connect with. */
  readonly fingerprint: string;
}

/** Certificate, key and trust bundle in PEM, of one moment as far as they do not change meanwhile. */
export interface Pems {
  readonly certificate: Buffer;
  readonly key: Buffer;
  readonly trustBundle: Buffer;
  readonly isSelfSigned?: true;
  /** Why there is nothing newer. */
  readonly refusal?: LastmileError | undefined;
}

/** Where they come from: files, the Workload API, or the client itself. */
export interface SvidOrigin {
  /** What messages call it, if not "the files", */
  readonly place?: string;
  /** and its three parts. */
  readonly names: SvidFiles;
  /** @throws LastmileError; the previous reading stays in use, unless the reason is BROKER_UNTRUSTED */
  read(): Promise<Pems>;
  close?(): void;
}

/** The blocks that OpenSSL reads: the header starts its line, so a commented-out certificate does not count. */
const PEM_CERTIFICATE = /^-----BEGIN ((?:TRUSTED |X509 )?CERTIFICATE)-----[^-]+-----END \1-----/gm;
/** Room for several thousand CA certificates. */
const MAX_PEM_BYTES = 4 << 20;
/** How long a reading is trusted before the files are looked at again. */
const CHECK_EVERY_MS = 1000;

function refused(reason: 'SVID_MISSING' | 'SVID_INVALID' | 'SVID_EXPIRED' | 'SVID_NOT_YET_VALID') {
  return (message: string, cause?: unknown): LastmileError =>
    new LastmileError(reason, message, { code: 'UNAUTHENTICATED', performed: 'no', cause });
}
const invalid = refused('SVID_INVALID');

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
  return { names: from, read };
}

async function readAll(origin: SvidOrigin): Promise<Contents> {
  const pems = await origin.read();
  const { certificate, key, trustBundle } = pems;
  const hash = createHash('sha256');
  for (const pem of [certificate, key, trustBundle]) hash.update(`${pem.length}:`).update(pem);
  return { ...pems, fingerprint: hash.digest('hex') };
}

/** The file as UTF-8 with LF line ends. @throws LastmileError SVID_MISSING or SVID_INVALID */
export async function readPem(file: string, what: string): Promise<Buffer> {
  try {
    // Concatenated files can have a byte-order mark before each block.
    return Buffer.from((await readText(file, MAX_PEM_BYTES)).replaceAll('\ufeff', ''));
  } catch (cause) {
    if (cause instanceof InputFileError)
      throw invalid(`the ${what} is not a PEM file: ${cause.message}`, cause);
    const code = (cause as NodeJS.ErrnoException).code ?? 'error';
    throw refused('SVID_MISSING')(`cannot read the ${what} \`${file}\`: ${code}`, cause);
  }
}

function certificates(pem: Buffer, file: string): X509Certificate[] {
  const blocks = pem.toString('latin1').match(PEM_CERTIFICATE) ?? [];
  if (blocks.length === 0) {
    const why = pem.includes('-----BEGIN CERTIFICATE') ? ': it is indented, commented out or truncated' : '';
    throw invalid(`\`${file}\` holds no PEM certificate${why}`);
  }
  try {
    return blocks.map((block) => new X509Certificate(block));
  } catch (cause) {
    throw invalid(`\`${file}\` holds a certificate that cannot be parsed`, cause);
  }
}

function parse(contents: Contents, files: SvidFiles): Svid {
  const chain = certificates(contents.certificate, files.certificateFile);
  const trustBundle = certificates(contents.trustBundle, files.trustBundleFile);
  let privateKey: KeyObject;
  try {
    privateKey = createPrivateKey(contents.key);
  } catch (cause) {
    throw invalid(`\`${files.keyFile}\` holds no private key in PEM`, cause);
  }
  if (!chain[0]!.checkPrivateKey(privateKey)) {
    throw invalid(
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
    throw invalid(`${text}: ${(cause as Error).message}`, cause);
  }
}

/** @throws LastmileError SVID_MISSING or SVID_INVALID that names the file */
export async function loadSvid(from: SvidFiles | SvidOrigin): Promise<Svid> {
  const origin = originOf(from);
  return parse(await readAll(origin), origin.names);
}

/** What a test may put in place of the two clocks. */
export interface SvidClocks {
  /** Monotonic milliseconds: when to look again. */
  readonly now: () => number;
  /** Milliseconds since the epoch: what certificates are valid in. */
  readonly wall: () => number;
}

export const CLOCKS: SvidClocks = { now: () => performance.now(), wall: () => Date.now() };

/**
 * The newest SVID of an origin that can be used.
 *
 * Files are read when somebody asks and the last reading is a second old, and compared by what is in them: no watcher,
 * hence nothing to lose on file systems where watching does not work, behind links that are swapped, or where a copy
 * keeps the times; and nothing that keeps a process alive. What cannot be used (the key does not fit the certificate, a
 * file is away, it has expired) is refused with the reason in `refusal`, the previous SVID stays in use, and the files
 * are read again at the next look.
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

  /** Owns the origin from here on, and closes it if the first reading fails. */
  static async open(from: SvidFiles | SvidOrigin, clocks: Partial<SvidClocks> = {}): Promise<SvidSource> {
    const origin = originOf(from);
    try {
      return new SvidSource(origin, { ...CLOCKS, ...clocks }, await loadSvid(origin));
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

  /** Why what is in the files now is not what is in use; undefined when it is. */
  get refusal(): LastmileError | undefined {
    return this.#refusal;
  }

  /** The SVID as last read, or a promise of a newer look when one is due. */
  current(): Svid | Promise<Svid> {
    return this.#clocks.now() < this.#nextCheck ? this.#current : this.refresh();
  }

  /** Looks at the files now. Never rejects: what cannot be used leaves the previous SVID in place. */
  refresh(): Promise<Svid> {
    this.#checking ??= this.#look().finally(() => {
      this.#checking = undefined;
      this.#nextCheck = this.#clocks.now() + CHECK_EVERY_MS;
    });
    return this.#checking;
  }

  async #look(): Promise<Svid> {
    try {
      const contents = await readAll(this.#origin);
      if (contents.fingerprint !== this.#current.fingerprint) {
        const next = parse(contents, this.#origin.names);
        this.#refuseOutOfTime(next);
        this.#current = next;
      }
      this.#refusal = contents.refusal;
    } catch (error) {
      if (!(error instanceof LastmileError)) throw error;
      this.#refusal = error;
    }
    return this.#current;
  }

  /** One that holds is not given up for one that does not: not yet (a clock that is late), or not any more (an old copy). */
  #refuseOutOfTime(next: Svid): void {
    const now = this.#clocks.wall();
    if (!isInTime(this.#current, now) || isInTime(next, now)) return;
    const file = `the certificate in \`${this.#origin.names.certificateFile}\``;
    if (now >= next.notAfter) {
      throw refused('SVID_EXPIRED')(`${file} expired at ${new Date(next.notAfter).toISOString()}`);
    }
    throw refused('SVID_NOT_YET_VALID')(`${file} is valid from ${new Date(next.notBefore).toISOString()} on`);
  }
}

/** Whether every certificate of the chain is valid at this moment, in milliseconds since the epoch. */
export function isInTime(svid: Svid, now: number): boolean {
  return now >= svid.notBefore && now < svid.notAfter;
}
