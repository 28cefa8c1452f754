/** Derives the site's sidebar from docs/README.md, and from the index of each part that it links to. */

import { readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { sitePath } from './pages.ts';

interface Item {
  text: string;
  link?: string;
  collapsed?: boolean;
  items?: Item[];
}

interface Link {
  readonly text: string;
  /** Relative to docs/. */
  readonly path: string;
}

const AREA_TABLE = /^\| Area \| Pages \|\n.*\n((?:\|.*\n)+)/gm;

/** Makes each `##` section of the manual's index a group, and each linked part a closed subgroup. */
export function sidebarOf(docs: string): Item[] {
  const sections = readFileSync(join(docs, 'README.md'), 'utf8').split(/^## /m).slice(1);
  return sections.map((section) => {
    const [text = ''] = section.split('\n');
    const items = linksOf(section, '.').map((link) =>
      link.path.endsWith('/README.md') ? partOf(docs, link) : itemOf(link),
    );
    return { text, collapsed: false, items };
  });
}

/** Makes each row of the index's `Area` tables a subgroup. Without such a table, lists the linked pages of its folder. */
function partOf(docs: string, part: Link): Item {
  const index = readFileSync(join(docs, part.path), 'utf8');
  const folder = posix.dirname(part.path);
  const rows = [...index.matchAll(AREA_TABLE)].flatMap(([, table = '']) => table.trimEnd().split('\n'));
  const items = rows.length > 0 ? rows.map((row) => areaOf(row, folder)) : pagesOf(index, folder);
  return { ...itemOf(part), collapsed: true, items };
}

function areaOf(row: string, folder: string): Item {
  const [, area = ''] = row.split('|');
  return { text: area.trim(), collapsed: true, items: linksOf(row, folder).map(itemOf) };
}

function pagesOf(index: string, folder: string): Item[] {
  const links = linksOf(index, folder).filter(({ path }) => posix.dirname(path) === folder);
  const isFirst = (link: Link) => links.find(({ path }) => path === link.path) === link;
  return links.filter(isFirst).map(itemOf);
}

/** Leaves out links to anchors and to other sites. */
function linksOf(markdown: string, folder: string): Link[] {
  return [...markdown.matchAll(/\[([^\]]+)\]\(([^)#:]+)\)/g)].map(([, text = '', path = '']) => ({
    text,
    path: posix.join(folder, path),
  }));
}

function itemOf({ text, path }: Link): Item {
  return { text, link: `/${sitePath(posix.join('docs', path)).replace(/index\.md$/, '')}` };
}
