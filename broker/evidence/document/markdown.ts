/** Renders a document as GitHub-flavoured Markdown. */

import { escapeHidden } from '../../../policy/names/display-text.ts';
import { Advice, distinctTexts, visibleCommand } from '../../common/advice.ts';
import { NO_ACTIVITY, qualifyAbsences } from './absences.ts';
import { isShownAsCode } from './builders.ts';
import type { Block, Document, Inline } from './document.ts';
import { formatCount, formatTime } from './format.ts';

export function renderMarkdown({ title, subtitle, gaps, sections }: Document): string {
  const parts = [
    `# ${inline(title)}`,
    subtitle === undefined ? '' : paragraph(subtitle),
    gaps.length === 0
      ? ''
      : [
          '> **This answer is incomplete**',
          ...distinctTexts(gaps).map((gap) => `> - ${paragraph(gap)}`),
        ].join('\n'),
    ...qualifyAbsences(sections, gaps).flatMap((section) => [
      section.title === undefined ? '' : `## ${inline(section.title)}`,
      ...section.blocks.map(renderBlock),
    ]),
  ];
  return `${parts.filter((part) => part !== '').join('\n\n')}\n`;
}

function renderBlock(block: Block): string {
  switch (block.type) {
    case 'text':
      return paragraph(block.text);
    case 'notice':
      return `> ${paragraph(block.text)}`;
    case 'stats':
      return list(
        block.stats.map(({ label, value, note }) =>
          field(label, [formatCount(value), note ? ` (${note})` : '']),
        ),
      );
    case 'fields':
      return list(block.fields.map(([name, value]) => field(name, value)));
    case 'list':
      return list(block.items.map(paragraph));
    case 'table':
      return table(block.columns, block.rows, block.empty);
    case 'bars':
      return table(
        ['Name', 'Count'],
        block.bars.map(({ label, value }) => [label, formatCount(value)]),
        block.empty,
      );
    case 'timeline': {
      const rows = block.intervals
        .filter(({ values }) => values.some((value) => value > 0))
        .map(({ start, values }) => [formatTime(start), ...values.map(formatCount)]);
      const counts = table(
        ['From', ...block.series.map(({ name }) => name)],
        rows,
        block.empty ?? NO_ACTIVITY,
      );
      const markers = list(
        (block.markers ?? []).map(({ at, label }) => inline(`${formatTime(at)}: ${label}`)),
      );
      return `${counts}\n\n${markers}`.trimEnd();
    }
    case 'form':
      return '';
    case 'command':
      return `${paragraph(block.purpose)}\n\n${fenced(visibleCommand(block.command), 'sh')}`;
    case 'details':
      return `${paragraph(block.summary)}\n\n${fenced(block.text, 'text')}`;
  }
}

const list = (items: readonly string[]): string => items.map((item) => `- ${item}`).join('\n');
const field = (name: string, value: Inline): string => `**${inline(name)}:** ${inline(value)}`;

function table(columns: readonly string[], rows: readonly (readonly Inline[])[], empty: string): string {
  if (rows.length === 0) return paragraph(empty);
  return [columns, columns.map(() => '---'), ...rows]
    .map((row) => `| ${row.map((cell) => inline(cell).replaceAll('|', '\\|')).join(' | ')} |`)
    .join('\n');
}

/** Also escapes the characters that start a block at the beginning of a line. */
function paragraph(text: Inline): string {
  return inline(text)
    .trimStart()
    .replace(/^[#+=|-]/, '\\$&')
    .replace(/^(\d+)([.)])(?= |$)/, '$1\\$2');
}

function inline(content: Inline): string {
  // Adjacent text is escaped as a whole, and adjacent code spans are kept apart, so parts cannot combine into syntax.
  let [result, text] = ['', ''];
  for (const part of partsOf(content)) {
    if (typeof part === 'string') text += part;
    else [result, text] = [result + (escapeText(text) || (result && ' ')) + codeSpan(part.code), ''];
  }
  return result + escapeText(text);
}

/** Flattens `content` into plain text and code spans. */
function partsOf(content: Inline): (string | { readonly code: string })[] {
  if (typeof content === 'string') return [content];
  if (content instanceof Advice) {
    return content.parts.map((part) =>
      typeof part === 'string' ? part : { code: visibleCommand(part.command) },
    );
  }
  if ('leaf' in content) return [`${content.log ? `${content.log} ` : ''}#${content.leaf}`];
  if (!('text' in content)) return content.flatMap(partsOf);
  return [isShownAsCode(content) && content.text !== '' ? { code: content.text } : content.text];
}

/** Escapes inline syntax and automatic links. An underscore inside a word is not syntax. */
function escapeText(text: string): string {
  return escapeHidden(text).replace(
    /[\\`*[\]<>&~$@]|(?<![a-z\d])_|_(?![a-z\d])|(?<=https?|ftp):|(?<=www)\./gi,
    '\\$&',
  );
}

function fence(text: string, least: number): string {
  return '`'.repeat((text.match(/`+/g) ?? []).reduce((most, run) => Math.max(most, run.length + 1), least));
}

function codeSpan(text: string): string {
  // In a table, a backslash before the escape of a pipe would end the cell in some parsers.
  const shown = escapeHidden(text).replaceAll('\\|', '\\\\u{7c}');
  const [ticks, pad] = [fence(shown, 1), shown.includes('`') ? ' ' : ''];
  return `${ticks}${pad}${shown}${pad}${ticks}`;
}

function fenced(text: string, language: string): string {
  const ticks = fence(text, 3);
  return `${ticks}${language}\n${escapeHidden(text.trimEnd(), '\n')}\n${ticks}`;
}
