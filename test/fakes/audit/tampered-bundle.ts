/** Tampers with an audit bundle as a forger would, including fixing the digest in its last line. */

import { hash } from 'node:crypto';
import { type BundlePart, decodeText, encodeText } from '../../../broker/audit/tlog/bundle/records.ts';

interface TamperedBundle {
  readonly what: string;
  /** The part that a verifier must report. `cosignature` needs the witness policy, and `origins` the list's key. */
  readonly part: BundlePart;
  readonly bytes: Buffer;
}

/** All but the last, in latin1 so that any bytes survive. */
export function linesOf(bundle: Uint8Array): string[] {
  return Buffer.from(bundle).toString('latin1').split('\n').slice(0, -2);
}

/** Appends a last line with the matching digest. */
export function sealed(lines: readonly string[]): Buffer {
  const body = Buffer.from(`${lines.join('\n')}\n`, 'latin1');
  return Buffer.concat([body, Buffer.from(`end ${hash('sha256', body)}\n`)]);
}

type Change = (text: string) => string;

/** Changes the character that follows the match. */
const after =
  (pattern: RegExp): Change =>
  (text) =>
    text.replace(
      new RegExp(`(${pattern.source})(.)`),
      (_, before, letter) => before + (letter === 'A' ? 'B' : 'A'),
    );

/** Changes the text that a field has in base64. */
export const inField =
  (at: number, change: Change): Change =>
  (line) => {
    const fields = line.split(' ');
    return fields.with(at, encodeText(change(decodeText(fields[at]!)))).join(' ');
  };

const withoutCosignatures: Change = (note) =>
  note.replace(/^\u2014 (\S+) .*\n/gm, (line, name) => (note.startsWith(`${name}\n`) ? line : ''));

const CHANGES: readonly (readonly [what: string, part: BundlePart, type: string, Change])[] = [
  ['another subject', 'map-proof', 'subject', (line) => `${line}2`],
  ['a longer period', 'period', 'period', (line) => line.replace(/ 2(\S+)$/, ' 3$1')],
  [
    'a changed list of origins',
    'origins',
    'origins',
    inField(1, (note) => note.replace('expires 2', 'expires 3')),
  ],
  ['another root in the checkpoint', 'checkpoint', 'checkpoint', inField(1, after(/^.*\n.*\n/))],
  ['a changed cosignature', 'cosignature', 'checkpoint', inField(1, after(/ \S{30}(?=\S{74}\n$)/))],
  ['no cosignatures', 'cosignature', 'checkpoint', inField(1, withoutCosignatures)],
  ['a changed key list', 'key-list', 'key-list', inField(2, after(/tree \d+ /))],
  ['a changed consistency proof', 'key-list', 'key-list', after(/ /)],
  ['another head in the map proof', 'map-proof', 'to', inField(1, after(/"head":"/))],
  ['another map', 'inclusion', 'to', after(/"root":"/)],
  ['a changed entry', 'inclusion', 'entry', after(/"operation":"/)],
  ['a changed inclusion proof', 'inclusion', 'entry', after(/^entry \d+ /)],
  ['a changed policy text', 'policy', 'policy', after(/^\S+ \S+ /)],
  ['changed evidence', 'evidence', 'evidence', after(/^\S+ \S+ /)],
  ['a changed approval', 'inclusion', 'cited', after(/"approver":"/)],
];

/** Returns a tampered copy for each part of the bundle, which needs at least one entry. */
export function tamperedBundles(bundle: Uint8Array): TamperedBundle[] {
  const lines = linesOf(bundle);
  const changed = CHANGES.flatMap(([what, part, type, change]) => {
    const at = lines.findIndex((line) => line.startsWith(`${type} `) && change(line) !== line);
    return at < 0 ? [] : { what, part, bytes: sealed(lines.with(at, change(lines[at]!))) };
  });
  const last = lines.findLastIndex((line) => line.startsWith('entry '));
  return [
    ...changed,
    { what: 'the last entry left out', part: 'chain', bytes: sealed(lines.toSpliced(last, 1)) },
    { what: 'an entry twice', part: 'chain', bytes: sealed(lines.toSpliced(last, 0, lines[last]!)) },
    { what: 'the file cut short', part: 'file', bytes: Buffer.from(bundle.subarray(0, bundle.length >> 1)) },
  ];
}
