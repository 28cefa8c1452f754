/** Renders a document as one self-contained HTML page, for a report or for the console. */

import { createHash } from 'node:crypto';
import { type CommandOptions, withOptions } from '../../base/command-hint.ts';
import { Advice, distinctTexts, type Text, visibleCommand } from '../../common/advice.ts';
import { qualifyAbsences } from './absences.ts';
import { isShownAsCode, plainText } from './builders.ts';
import { timelineChart } from './chart.ts';
import type { Block, Document, Form, Inline, Section } from './document.ts';
import { formatCount } from './format.ts';
import { sectionLink } from './links.ts';
import { html, type Linker, Markup, relative } from './markup.ts';
import { STYLESHEET } from './stylesheet.ts';

/** The parts that the console adds to a document. */
interface Shell {
  readonly navigation: Markup;
  readonly controls: Markup;
  readonly script: string;
  /** Added to every command. */
  readonly commandOptions: CommandOptions;
  /** Completes the address of every link. */
  address(href: string): string;
  /** Formats a gap, which only the console can tell from the user's own text in it. */
  gapText(gap: Text): Inline;
}

/** Allows only the stylesheet and `script`, so a page can load nothing. The script may call the console. */
export function contentSecurityPolicy(script?: string): string {
  const hash = (source: string): string => `'sha256-${createHash('sha256').update(source).digest('base64')}'`;
  const active =
    script === undefined
      ? "form-action 'none'"
      : `form-action 'self'; connect-src 'self'; script-src ${hash(script)}`;
  return `default-src 'none'; base-uri 'none'; img-src data:; style-src ${hash(STYLESHEET)}; ${active}`;
}

const LOGO = html`<svg width="22" height="22" viewBox="0 0 22 22" aria-hidden="true"><rect width="22" height="22" rx="6"/><path d="M7 5.5v10.5h5m3 0h.5"/></svg>`;

/** Without `shell`, the page is a report: it has no links, forms or script. */
export function renderHtml(document: Document, shell?: Shell): string {
  const { title, subtitle, gaps } = document;
  const link: Linker = (href, content) => {
    if (shell === undefined || href === undefined) return content;
    return html`<a href="${href.startsWith('#') ? href : relative(shell.address(href))}">${content}</a>`;
  };
  return html`<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="${contentSecurityPolicy(shell?.script)}">
<title>${title} · Lastmile</title><link rel="icon" href="data:,"><style>${new Markup(STYLESHEET)}</style></head>
<body><header><div><span class="brand">${LOGO}Lastmile</span>${shell?.navigation}</div></header>
<main id="content"><div class="heading"><div><h1>${title}</h1>${subtitle !== undefined && html`<p>${inline(subtitle, link)}</p>`}</div>${shell?.controls}</div>
${gaps.length > 0 && html`<div class="notice warning" role="alert"><strong>This answer is incomplete</strong><ul>${distinctTexts(gaps).map((gap) => html`<li>${inline(shell?.gapText(gap) ?? gap, link)}</li>`)}</ul></div>`}
${body(document, link, shell)}</main>
${shell && html`<script>${new Markup(shell.script)}</script>`}</body></html>
`.source;
}

function inline(content: Inline, link: Linker): Markup {
  if (typeof content === 'string') return html`${content}`;
  if (content instanceof Advice) return withCommands(content);
  if ('leaf' in content) {
    const { leaf, log = '' } = content;
    const href = `/entry?leaf=${leaf}${log && `&log=${encodeURIComponent(log)}`}`;
    return link(href, html`${log && `${log} `}<span class="leaf">#${leaf}</span>`);
  }
  if (!('text' in content)) return html`${content.map((part) => inline(part, link))}`;
  const text = isShownAsCode(content) ? html`<code>${breakable(content.text)}</code>` : html`${content.text}`;
  return link(content.href, content.tone ? html`<span class="badge ${content.tone}">${text}</span>` : text);
}

function body({ sections, gaps, hasContents }: Document, link: Linker, shell?: Shell): Markup[] {
  const anchors = shell ? anchorsOf(sections) : [];
  const parts = qualifyAbsences(sections, gaps).map((one, i) => section(one, anchors[i], link, shell));
  const first = anchors.findIndex((anchor) => anchor !== undefined);
  if (!hasContents || first < 0) return parts;
  const links = sections.map(({ title }, i) => anchors[i] && link(anchors[i], html`${title}`));
  return parts.toSpliced(first, 0, html`<nav class="contents" aria-label="On this page">${links}</nav>\n`);
}

/** Of several sections with one title, only the first has an anchor. */
function anchorsOf(sections: readonly Section[]): (string | undefined)[] {
  const all = sections.map(({ title = '' }) => sectionLink(title));
  return all.map((anchor, i) => (anchor !== '#' && all.indexOf(anchor) === i ? anchor : undefined));
}

function section(
  { title, blocks, half }: Section,
  anchor: string | undefined,
  link: Linker,
  shell?: Shell,
): Markup {
  const isBare = title === undefined && blocks.every(({ type }) => type === 'stats' || type === 'notice');
  return html`<section class="${isBare ? 'bare' : 'card'}${half && ' half'}"${anchor && html` id="${anchor.slice(1)}"`}>${title !== undefined && html`<h2>${title}</h2>`}${blocks.map((block) => renderBlock(block, link, shell))}</section>\n`;
}

function renderBlock(block: Block, link: Linker, shell?: Shell): Markup {
  switch (block.type) {
    case 'text':
      return html`<p>${inline(block.text, link)}</p>`;
    case 'notice':
      return html`<p class="notice ${block.tone}">${inline(block.text, link)}</p>`;
    case 'stats':
      return html`<dl class="stats">${block.stats.map(
        ({ label, value, note, href, tone }) =>
          html`<div class="${tone}"><dt>${label}</dt><dd class="value${String(value).length > 11 && ' long'}">${link(href, html`${formatCount(value)}`)}</dd>${note !== undefined && html`<dd>${note}</dd>`}</div>`,
      )}</dl>`;
    case 'fields':
      return html`<dl class="fields">${block.fields.map(([name, value]) => html`<dt>${name}</dt><dd>${inline(value, link)}</dd>`)}</dl>`;
    case 'list':
      return html`<ul>${block.items.map((item) => html`<li>${inline(item, link)}</li>`)}</ul>`;
    case 'table':
      return block.rows.length === 0 ? empty(block.empty) : table(block.columns, block.rows, link);
    case 'bars': {
      if (block.bars.length === 0) return empty(block.empty);
      const peak = block.bars.reduce((most, { value }) => Math.max(most, value), 1);
      return html`<ol class="bars">${block.bars.map(
        ({ label, value, href }) =>
          html`<li><span>${inline(label, link)}</span><b>${link(href, html`${formatCount(value)}`)}</b><svg height="6" aria-hidden="true"><rect class="series0" rx="3" height="6" width="${((value / peak) * 100).toFixed(1)}%"/></svg></li>`,
      )}</ol>`;
    }
    case 'timeline':
      return timelineChart(block, link);
    case 'form':
      return html`${shell && form(block, link)}`;
    case 'command':
      return html`<div class="command"><p>${inline(block.purpose, link)}</p><div><pre>${shell ? withWholeOptions(visibleCommand(withOptions(block.command, shell.commandOptions))) : lines(visibleCommand(block.command))}</pre>${shell && html`<button type="button" aria-live="polite" hidden>Copy</button>`}</div></div>`;
    case 'details':
      return html`<details><summary>${block.summary}</summary><pre>${lines(block.text)}</pre></details>`;
  }
}

function table(columns: readonly string[], rows: readonly (readonly Inline[])[], link: Linker): Markup {
  const classes = columns.map((_, i) => {
    const texts = rows.map((row) => plainText(row[i] ?? ''));
    if (texts.every((text) => /^[\d,.%+–-]*$/.test(text))) return 'number';
    return texts.every((text) => text.length <= 24) && 'short';
  });
  return html`<div class="table"><table class="${columns.length > 3 && 'wide'}"><thead><tr>${columns.map((name, i) => html`<th scope="col" class="${classes[i]}">${name}</th>`)}</tr></thead><tbody>${rows.map(
    (row) =>
      html`<tr>${row.map((cell, i) => html`<td class="${classes[i]}" data-label="${columns[i]}"><span>${inline(cell, link)}</span></td>`)}</tr>\n`,
  )}</tbody></table></div>`;
}

function withCommands({ parts }: Advice): Markup {
  return html`${parts.map((part) => (typeof part === 'string' ? part : html`<code>${visibleCommand(part.command)}</code>`))}`;
}

/** Lets an identifier wrap after a slash. */
function breakable(text: string): Markup {
  return html`${text.split(/(?<=\/)(?!\/)/).map((part, i) => html`${i > 0 && html`<wbr>`}${part}`)}`;
}

/** Keeps a line from wrapping after the dashes of an option. */
function withWholeOptions(text: string): Markup {
  return html`${text.split(/(?<= )(--[a-z-]{1,20})/).map((part, i) => (i % 2 === 0 ? lines(part) : html`<span>${part}</span>`))}`;
}

function lines(text: string): Markup {
  return html`${text.split('\n').map((line, i) => html`${i > 0 && html`\n`}${line}`)}`;
}

function empty(text: string): Markup {
  return html`<p class="empty">${text}</p>`;
}

export function form({ action, fields, submit }: Form, link: Linker = (_href, content) => content): Markup {
  const controls = fields.map((one, i) => field(one, `error-${i}`, link));
  const isUpload = fields.some(({ input }) => input === 'file');
  return html`<form action="${relative(action)}"${isUpload && html` method="post"`}>${controls}<button>${submit}</button></form>`;
}

function field(one: Form['fields'][number], errorId: string, link: Linker): Markup {
  const { name, label, input = 'text', value, placeholder, options, error } = one;
  const invalid = error !== undefined && html` aria-invalid="true" aria-describedby="${errorId}"`;
  const control = options
    ? html`<select name="${name}"${invalid}>${choices(options, value)}</select>`
    : html`<input type="${input}" name="${name}" value="${value}" placeholder="${placeholder}" spellcheck="false"${invalid}>`;
  if (input === 'hidden') return control;
  const labelled = html`<label class="${input}"><span>${label}</span>${control}</label>`;
  if (error === undefined) return labelled;
  return html`<div class="invalid">${labelled}<p class="notice bad" id="${errorId}">${inline(error, link)}</p></div>`;
}

/** Adds a value that the menu lacks, which would otherwise show as its first choice. */
function choices(options: readonly string[], value: string | undefined): Markup[] {
  const all = value === undefined || options.includes(value) ? options : [...options, value];
  return all.map(
    (option) => html`<option value="${option}"${option === value && ' selected'}>${option || 'any'}</option>`,
  );
}
