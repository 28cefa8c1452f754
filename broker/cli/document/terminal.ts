/** Renders a document as plain text for a terminal. */

import { distinctTexts } from '../../common/advice.ts';
import { qualifyAbsences } from '../../evidence/document/absences.ts';
import { plainText, textOf } from '../../evidence/document/builders.ts';
import type { Block, Document, Inline, Section, Stat } from '../../evidence/document/document.ts';
import { formatCount } from '../../evidence/document/format.ts';
import { commandLines, fittedTable, listItem, paragraph, wrappedFields } from '../shared/layout.ts';
import { printable } from '../shared/output.ts';

/** Only headings start in the first column, so text from the audit log cannot pose as one. */
const INDENT = '  ';

export function renderTerminal({ title, subtitle = '', gaps, sections }: Document): string {
  return spaced([
    paragraph('', title, INDENT.length) + indented(subtitle),
    distinctTexts(gaps)
      .map((gap) => paragraph('INCOMPLETE: ', gap))
      .join(''),
    ...qualifyAbsences(sections, gaps).map(renderSection),
  ]);
}

export function statField({ label, value, note }: Stat): [name: string, value: string] {
  return [label, note ? `${formatCount(value)} (${note})` : formatCount(value)];
}

function renderSection({ title, blocks }: Section): string {
  const heading = title === undefined ? '' : paragraph('', title, INDENT.length);
  return heading + spaced(blocks.map(renderBlock));
}

function renderBlock(block: Block): string {
  switch (block.type) {
    case 'text':
    case 'notice':
      return indented(block.text);
    case 'stats':
      return fields(block.stats.map(statField));
    case 'fields':
      return fields(block.fields);
    case 'list':
      return block.items.map((item) => listItem(textOf(item))).join('');
    case 'table':
      return table(block.columns, block.rows, block.empty);
    case 'bars':
      return table(
        ['Count', 'Name'],
        block.bars.map(({ label, value }) => [formatCount(value), label]),
        block.empty,
      );
    case 'command':
      return indented(block.purpose) + commandLines(block.command);
    case 'details':
      return indented(`Not shown: ${block.summary}. --out FILE writes the report with them.`);
    // Only pages have these.
    case 'timeline':
    case 'form':
      return '';
  }
}

function spaced(parts: readonly string[]): string {
  return parts.filter((part) => part !== '').join('\n');
}

function indented(content: Inline): string {
  return plainText(content) === '' ? '' : paragraph(INDENT, textOf(content));
}

function fields(pairs: readonly (readonly [string, Inline])[]): string {
  return wrappedFields(pairs.map(([name, value]) => [INDENT + printable(name), textOf(value)]));
}

function table(columns: readonly string[], rows: readonly (readonly Inline[])[], empty: string): string {
  if (rows.length === 0) return indented(empty);
  return fittedTable(
    columns.map((name) => printable(name.toUpperCase())),
    rows.map((row) => row.map(plainText)),
  );
}
