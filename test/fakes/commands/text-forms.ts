/** A text in each form in which editors and shells save it. Every reader of users' files must treat them alike. */

const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, 'utf16le');

/** @param clean with LF line ends and one final newline */
export function textForms(clean: string): [name: string, bytes: Buffer][] {
  const crlf = clean.replaceAll('\n', '\r\n');
  return [
    ['UTF-8', Buffer.from(clean)],
    ['UTF-8 with a byte-order mark', Buffer.from(`\ufeff${clean}`)],
    ['UTF-16LE with CRLF', utf16(crlf)],
    ['UTF-16BE', utf16(clean).swap16()],
    ['CRLF', Buffer.from(crlf)],
    ['CR', Buffer.from(clean.replaceAll('\n', '\r'))],
    ['no final newline', Buffer.from(clean.replace(/\n$/, ''))],
    ['an extra final newline', Buffer.from(`${clean}\n`)],
  ];
}
