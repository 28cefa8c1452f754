/** Reads PEM texts as OpenSSL does, and reports every block that is not used. */

import { derElement } from './der.ts';

export type PemPurpose = 'clientAuth' | 'serverAuth';

interface PemCertificates {
  /** Unparsed PEM blocks, each with the label `CERTIFICATE`. */
  readonly blocks: readonly string[];
  /** True if a block has no END line, so that a half-written trust bundle cannot pass for a complete one. */
  readonly isCutOff: boolean;
  /** The line number and reason for each skipped block. */
  readonly unused: readonly string[];
}

const TRUSTED = 'TRUSTED CERTIFICATE';
const LABELS = ['CERTIFICATE', 'X509 CERTIFICATE', TRUSTED];
/** DER of the object identifiers, in hex. */
const USAGES = { clientAuth: '2b06010505070302', serverAuth: '2b06010505070301', any: '551d2500' };

/** Extracts the certificates. A `TRUSTED CERTIFICATE` is skipped unless its trust settings allow `purpose`. */
export function pemCertificates(
  texts: readonly string[],
  purpose: PemPurpose = 'clientAuth',
): PemCertificates {
  const found = { blocks: [] as string[], isCutOff: false, unused: [] as string[] };
  for (const block of texts.flatMap((text) => [...pemBlocks(text, LABELS)])) {
    const skip = (why: string) => found.unused.push(`the block at line ${block.line} is not used: ${why}`);
    if ('problem' in block) skip(block.problem);
    else if (block.body === undefined) found.isCutOff = true;
    else {
      const body = block.label === TRUSTED ? trustedBody(block.body, purpose) : block.body;
      if (body === undefined) skip(`the trust settings of this ${TRUSTED} do not allow ${purpose}`);
      else found.blocks.push(`-----BEGIN CERTIFICATE-----\n${body}\n-----END CERTIFICATE-----`);
    }
  }
  return found;
}

/** `body` is base64, and absent if the block has no END line. `problem` says why a block is skipped. */
type PemBlock = { readonly line: number } & (
  | { readonly label: string; readonly body?: string }
  | { readonly problem: string }
);

/** @param labels the labels to accept; by default, all */
export function* pemBlocks(text: string, labels?: readonly string[]): Generator<PemBlock> {
  let open: { readonly label: string; readonly line: number } | undefined;
  let body: string[] = [];
  let isSkipping = false;
  for (const [line, content] of linesOf(text)) {
    const [, label] = /^-----BEGIN ([A-Z0-9 ]{1,64})-----$/.exec(content) ?? [];
    if (label !== undefined) {
      if (open !== undefined) yield open;
      isSkipping = labels?.includes(label) === false;
      [open, body] = [isSkipping ? undefined : { label, line }, []];
      if (isSkipping) yield { line, problem: `its label is ${label}` };
    } else if (open === undefined) {
      const isBegin = content.includes('-----BEGIN ');
      const isEnd = content.includes('-----END ');
      if (isBegin) yield { line, problem: beginProblem(content) };
      else if (isEnd && !isSkipping) yield { line, problem: 'it ends there and has no BEGIN line' };
      if (isBegin || isEnd) isSkipping = !isEnd;
    } else if (content.startsWith(`-----END ${open.label}-----`)) {
      yield { ...open, body: body.join('\n') };
      open = undefined;
    } else body.push(content);
  }
  if (open !== undefined) yield open;
}

/** Like `pemBlocks`, for pasted PEM that may be indented or on one line. Never use it for a trust bundle. */
export function pastedPemBlocks(text: string): { readonly label: string; readonly body?: string }[] {
  const lines = text
    .replaceAll(/^[ \t]*(?:#|(?:\/\/|;)[ \t]*-----BEGIN ).*/gm, '')
    .replaceAll(/-----(?:BEGIN|END) [A-Z0-9 ]+-----/g, '\n$&\n');
  return [...pemBlocks(lines)].flatMap((block) => ('problem' in block ? [] : block));
}

/** Returns the DER of each complete block from `pastedPemBlocks` that has one of these labels. */
export function pastedDer(text: string, ...labels: readonly string[]): Buffer[] {
  return pastedPemBlocks(text).flatMap(({ label, body = '' }) =>
    labels.includes(label) && /^[A-Za-z0-9+/=\s]+$/.test(body) ? [Buffer.from(body, 'base64')] : [],
  );
}

/** `cat` joins END and BEGIN if a file has no final newline. */
function* linesOf(text: string): Generator<readonly [number, string]> {
  for (const [i, line] of text.split(/\r\n?|\n/).entries()) {
    const parts = line.startsWith('-----END ') ? line.split(/(?<=-----)(?=-----BEGIN )/, 2) : [line];
    for (const part of parts) yield [i + 1, part.trimEnd()];
  }
}

function beginProblem(line: string): string {
  if (line.startsWith('-----BEGIN ')) return 'its BEGIN line is malformed or has text after it';
  return line.trimStart().startsWith('-----BEGIN ')
    ? 'it is indented, and PEM lines must start in the first column'
    : 'its BEGIN line is commented out or has text before it';
}

/**
 * A `TRUSTED CERTIFICATE` ends in OpenSSL's X509_CERT_AUX: SEQUENCE { trusted uses, [0] rejected uses, … }. Returns the
 * certificate alone in base64, or undefined if the settings exclude `purpose` or are malformed.
 */
function trustedBody(base64: string, purpose: PemPurpose): string | undefined {
  const [certificate, auxiliary] = derValues(Buffer.from(base64, 'base64')) ?? [];
  const settings = derValues(auxiliary?.content ?? Buffer.alloc(0));
  if (certificate === undefined || settings === undefined) return undefined;
  const isList = ({ whole }: { readonly whole: Buffer }): boolean => whole[0] === 0x30 || whole[0] === 0xa0;
  if (settings.some((one) => isList(one) && derValues(one.content) === undefined)) return undefined;
  const lists = (tag: number): boolean | undefined => {
    const list = settings.find((one) => one.whole[0] === tag);
    const uses = list && (derValues(list.content) ?? []).map(({ content }) => content.toString('hex'));
    return uses?.some((use) => use === USAGES[purpose] || use === USAGES.any);
  };
  if (lists(0x30) === false || lists(0xa0) === true) return undefined;
  return certificate.whole.toString('base64').replace(/.{64}(?=.)/g, '$&\n');
}

/** Splits consecutive DER values. Returns undefined if a length is invalid. */
function derValues(bytes: Buffer): { readonly whole: Buffer; readonly content: Buffer }[] | undefined {
  const values = [];
  for (let at = 0; at < bytes.length;) {
    const value = derElement(bytes, at);
    if (value === undefined) return undefined;
    values.push({ whole: bytes.subarray(at, value.end), content: bytes.subarray(value.start, value.end) });
    at = value.end;
  }
  return values;
}

export function unusedSuffix([first]: readonly string[]): string {
  return first === undefined ? '' : `; ${first}`;
}
