/** Reads the certificates of PEM texts as OpenSSL does, and reports every block that is not used. */

export type PemPurpose = 'clientAuth' | 'serverAuth';

interface PemCertificates {
  /** Each with the label `CERTIFICATE`, not yet parsed. */
  readonly blocks: readonly string[];
  /** A block begins and does not end, as while a file is written. Part of a trust bundle is a different trust bundle. */
  readonly isCutOff: boolean;
  /** For each block that is not in `blocks`: its line and the reason. */
  readonly unused: readonly string[];
}

const TRUSTED = 'TRUSTED CERTIFICATE';
const LABELS = ['CERTIFICATE', 'X509 CERTIFICATE', TRUSTED];
/** DER of the object identifiers, in hex. */
const USAGES = { clientAuth: '2b06010505070302', serverAuth: '2b06010505070301', any: '551d2500' };

/** @param purpose decides whether the trust settings of a `TRUSTED CERTIFICATE` allow it */
export function pemCertificates(
  texts: readonly string[],
  purpose: PemPurpose = 'clientAuth',
): PemCertificates {
  const found = { blocks: [] as string[], isCutOff: false, unused: [] as string[] };
  for (const text of texts) {
    let open: { readonly label: string; readonly number: number; readonly body: string[] } | undefined;
    let isSkipping = false;
    for (const [number, line] of linesOf(text)) {
      const skip = (why: string, at = number) =>
        found.unused.push(`the block at line ${at} is not used: ${why}`);
      const [, label] = /^-----BEGIN ([A-Z0-9 ]{1,64})-----$/.exec(line) ?? [];
      if (label !== undefined) {
        found.isCutOff ||= open !== undefined;
        isSkipping = !LABELS.includes(label);
        open = isSkipping ? undefined : { label, number, body: [] };
        if (isSkipping) skip(`its label is ${label}`);
      } else if (open === undefined) {
        const isBegin = line.includes('-----BEGIN ');
        const isEnd = line.includes('-----END ');
        if (isBegin) skip(beginProblem(line));
        else if (isEnd && !isSkipping) skip('it ends there and has no BEGIN line');
        if (isBegin || isEnd) isSkipping = !isEnd;
      } else if (line.startsWith(`-----END ${open.label}-----`)) {
        const body = open.label === TRUSTED ? trustedBody(open.body.join(''), purpose) : open.body.join('\n');
        if (body === undefined)
          skip(`the trust settings of this ${TRUSTED} do not allow ${purpose}`, open.number);
        else found.blocks.push(`-----BEGIN CERTIFICATE-----\n${body}\n-----END CERTIFICATE-----`);
        open = undefined;
      } else open.body.push(line);
    }
    found.isCutOff ||= open !== undefined;
  }
  return found;
}

/** `cat` leaves a byte-order mark at the start of a line, and joins END and BEGIN if a file has no final newline. */
function* linesOf(text: string): Generator<readonly [number, string]> {
  for (const [i, line] of text.split(/\r\n?|\n/).entries())
    for (const part of line.startsWith('-----END ')
      ? line.split(/(?<=-----)(?=\ufeff?-----BEGIN )/, 2)
      : [line])
      yield [i + 1, part.replace(/^\ufeff/, '').trimEnd()];
}

function beginProblem(line: string): string {
  if (line.startsWith('-----BEGIN ')) return 'its BEGIN line is malformed or has text after it';
  return line.trimStart().startsWith('-----BEGIN ')
    ? 'it is indented, and PEM lines must start in the first column'
    : 'its BEGIN line is commented out or has text before it';
}

/**
 * A `TRUSTED CERTIFICATE` is a certificate followed by OpenSSL's X509_CERT_AUX: SEQUENCE { trusted uses, [0] rejected uses, … }.
 *
 * @returns the certificate alone in base64; undefined if the settings exclude `purpose` or are malformed
 */
function trustedBody(base64: string, purpose: PemPurpose): string | undefined {
  const [certificate, auxiliary] = derValues(Buffer.from(base64, 'base64')) ?? [];
  const settings = derValues(auxiliary?.content ?? Buffer.alloc(0));
  if (certificate === undefined || settings === undefined) return undefined;
  const lists = (tag: number): boolean | undefined => {
    const list = settings.find((one) => one.whole[0] === tag);
    const uses = list && (derValues(list.content) ?? []).map(({ content }) => content.toString('hex'));
    return uses?.some((use) => use === USAGES[purpose] || use === USAGES.any);
  };
  if (lists(0x30) === false || lists(0xa0) === true) return undefined;
  return certificate.whole.toString('base64').replace(/.{64}(?=.)/g, '$&\n');
}

/** Consecutive DER values; undefined if a length is wrong. */
function derValues(bytes: Buffer): { readonly whole: Buffer; readonly content: Buffer }[] | undefined {
  const values = [];
  for (let at = 0; at < bytes.length; ) {
    const first = bytes[at + 1] ?? 0x80;
    const count = first < 0x80 ? 0 : first - 0x80;
    const start = at + 2 + count;
    if (first === 0x80 || count > 3 || start > bytes.length) return undefined;
    const end = start + (count === 0 ? first : bytes.readUIntBE(at + 2, count));
    if (end > bytes.length) return undefined;
    values.push({ whole: bytes.subarray(at, end), content: bytes.subarray(start, end) });
    at = end;
  }
  return values;
}

/** Why a text has no certificate, to append to an error. */
export function unusedSuffix([first]: readonly string[]): string {
  return first === undefined ? '' : `; ${first}`;
}
