/** Formats one entry as a string. The broker itself writes entries into a batch buffer. */

import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { writeEntry } from '../../../broker/audit/entry/entry-format.ts';
import { JsonBytes } from '../../../broker/audit/entry/json-bytes.ts';

export function formatEntry(draft: EntryDraft, place: Parameters<typeof writeEntry>[2]): string {
  const out = new JsonBytes(1024);
  writeEntry(out, draft, place);
  return out.buffer.toString('utf8', 0, out.length);
}
