/** Traces an uploaded file or signature to the workload that signed it. */

import { textsOf } from '../../../audit/history/verdict.ts';
import { logsOf } from '../../../audit/query/multi-log.ts';
import { CliError } from '../../../common/errors/cli-error.ts';
import { askForPage } from '../../document/activity.ts';
import { code, notice } from '../../document/builders.ts';
import type { Block, Document, Section } from '../../document/document.ts';
import { EXPLANATIONS, VERDICT_LABELS } from '../../investigation/find/findings-text.ts';
import { type Finding, lookUp } from '../../investigation/find/lookup.ts';
import { ofDigests, type SearchItem, signatureItems } from '../../investigation/find/search-items.ts';
import { entryFields } from './entry.ts';
import { entryTable } from './parts.ts';
import type { Upload } from './upload.ts';
import type { ViewRequest } from './view.ts';

const LABEL =
  'Drop or choose a signed file or package, signature, JWT, DSSE envelope or certificate. Only digests leave this machine.';
const TOO_LARGE =
  'the file is too large to be read as a signature, so it was searched for only as signed content';

const FILE = { name: 'file', label: LABEL, input: 'file' } as const;

export const UPLOAD_FORM: Section = {
  title: 'Who signed this?',
  blocks: [{ type: 'form', action: '/find', submit: 'Find the signer', fields: [FILE] }],
};

export async function find({ log, upload }: ViewRequest): Promise<Document> {
  if (!upload?.name)
    return { title: 'Search', subtitle: 'Choose a file first', gaps: [], sections: [UPLOAD_FORM] };
  const { signatures, notes } = signaturesOf(upload);
  const sought = [ofDigests(upload.name, upload.digests), ...signatures];
  const answer = await askForPage(log, {}, (all) => lookUp(all, sought, {}));
  const [file, ...signed] = answer.found.findings;
  // Any binary file could be a bare signature, so report signatures only if one matches or the format is certain.
  const isSignature =
    signed.some(({ count }) => count > 0) ||
    signatures.some(({ input, verifyWith }) => input.length > 0 || verifyWith !== undefined);
  const results = isSignature ? [...signed, ...(file!.count > 0 ? [file!] : [])] : [file!];
  const gaps = [...textsOf(answer.gaps), ...(file!.count > 0 ? [] : notes)];
  const scope = logsOf(log)[0]?.address ? 'cluster' : 'broker';
  return {
    title: 'Signer',
    subtitle: [code(upload.name), ', searched for in the whole log'],
    gaps,
    sections: [
      ...results.map((one) => ({
        title: one.name,
        blocks: resultOf(one, gaps.length === 0, scope, signatures[signed.indexOf(one)]?.verifyWith),
      })),
      UPLOAD_FORM,
    ],
  };
}

function signaturesOf({ name, bytes }: Upload): { signatures: SearchItem[]; notes: string[] } {
  if (bytes === undefined) return { signatures: [], notes: [TOO_LARGE] };
  const skipped: string[] = [];
  try {
    const signatures = signatureItems(bytes, name, (item) =>
      skipped.push(`${item} has no signature and is skipped`),
    );
    const unread = signatures.filter(({ isUnreadable }) => isUnreadable).flatMap(({ doubt }) => doubt ?? []);
    return { signatures, notes: signatures.length > 0 ? [...skipped, ...unread] : [] };
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    return { signatures: [], notes: [`it cannot be read as a signature: ${error.message}`] };
  }
}

function resultOf(
  { verdict, count, entries }: Finding,
  isComplete: boolean,
  scope: string,
  verifyWith?: string,
): Block[] {
  if (verdict === 'not-found') {
    const text = isComplete
      ? `Not found: this ${scope} has no record of producing or signing it.`
      : `Not found, but the search was incomplete, so this ${scope} may still have produced or signed it.`;
    return [notice(isComplete ? 'bad' : 'warning', text)];
  }
  const label = VERDICT_LABELS[verdict];
  const repeats = count > entries.length ? ' The first entry of each workload, key and outcome follows.' : '';
  const text = `${label[0]!.toUpperCase()}${label.slice(1).toLowerCase()}${EXPLANATIONS[verdict]}.${repeats}`;
  const details = entries.length > 1 ? entryTable(entries, '') : entries.map(entryFields);
  if (verifyWith !== undefined) {
    const unchecked = `This ${scope} produced the signature, but the content was not checked. To check it: `;
    return [notice('warning', [unchecked, code(verifyWith)]), ...details];
  }
  return [notice(verdict === 'made' ? 'good' : verdict === 'claimed' ? 'warning' : 'bad', text), ...details];
}
