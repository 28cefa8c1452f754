/** Keeps an incomplete document from stating that something did not happen. */

import type { Text } from '../../common/advice.ts';
import type { Block, Section } from './document.ts';

export const NO_ACTIVITY = 'No activity in this period.';

/** Both renderers call this, so a view only has to report its gaps. */
export function qualifyAbsences(sections: readonly Section[], gaps: readonly Text[]): readonly Section[] {
  if (gaps.length === 0) return sections;
  return sections.map((section) => ({ ...section, blocks: section.blocks.map(qualified) }));
}

function qualified(block: Block): Block {
  if (block.type !== 'table' && block.type !== 'bars' && block.type !== 'timeline') return block;
  const { empty = NO_ACTIVITY } = block;
  if (empty === '' || empty.includes('incomplete')) return block;
  return { ...block, empty: `As far as this incomplete answer shows: ${empty}` };
}
