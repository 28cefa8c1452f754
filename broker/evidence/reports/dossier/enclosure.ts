/** Embeds receipts and key attestations in a dossier, and reads them back for the offline check. */

import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { EvidenceFile } from '../../key-attestation/attestation.ts';
import type { Receipt } from './receipts.ts';

/** The part of a dossier that can be verified. */
export interface Enclosure {
  readonly receipts: readonly Receipt[];
  /** The statements and the certificates of their chains. A stored dossier may instead have the user's whole files. */
  readonly attestationFiles: readonly EvidenceFile[];
}

interface EncodedEnclosure {
  readonly receipts: readonly Receipt[];
  /** Absent in dossiers whose format has no key attestations. */
  readonly attestationFiles?: readonly { readonly name: string; readonly bytes: string }[];
}

const BEGIN = '-----BEGIN LASTMILE RECEIPTS-----';
const END = '-----END LASTMILE RECEIPTS-----';

/** Encodes the enclosure as text that neither Markdown nor HTML needs to escape. */
export function armour({ receipts, attestationFiles }: Enclosure): string {
  const encoded: EncodedEnclosure = {
    receipts,
    attestationFiles: attestationFiles.map(({ name, bytes }) => ({
      name,
      bytes: Buffer.from(bytes).toString('base64'),
    })),
  };
  const base64 = Buffer.from(JSON.stringify(encoded)).toString('base64');
  return [BEGIN, ...(base64.match(/.{1,96}/g) ?? []), END].join('\n');
}

/** Reads a dossier in any format. @throws CliError with exit code 2 for another file, and 4 for a damaged dossier */
export function enclosureIn(text: string, file: string): Enclosure {
  const isJson = text.trimStart().startsWith('{');
  // The enclosure is the last part of a dossier. An earlier marker could be a user's text.
  const start = text.lastIndexOf(BEGIN);
  if (!isJson && start < 0) {
    throw new CliError(EXIT.usage, `\`${file}\` is not a key dossier: it has no receipts`);
  }
  try {
    const armoured = text.slice(start + BEGIN.length, text.indexOf(END, start));
    return decode(JSON.parse(isJson ? text : Buffer.from(armoured, 'base64').toString()));
  } catch (cause) {
    throw new CliError(EXIT.unverified, `the receipts in \`${file}\` are missing or damaged`, {
      advice: 'get an unchanged copy of the dossier',
      cause,
    });
  }
}

function decode({ receipts, attestationFiles = [] }: EncodedEnclosure): Enclosure {
  return {
    receipts: receipts.map(({ leaf, entry, receipt }) => ({
      leaf,
      entry: `${entry}`,
      receipt: `${receipt}`,
    })),
    attestationFiles: attestationFiles.map(({ name, bytes }) => ({
      name: `${name}`,
      bytes: Buffer.from(`${bytes}`, 'base64'),
    })),
  };
}
