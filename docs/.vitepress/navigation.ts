/** Derives the site's sidebar from docs/README.md. */

import { posix } from 'node:path';
import { sitePath } from './pages.ts';

interface Item {
  text: string;
  link?: string;
  collapsed?: boolean;
  items?: Item[];
}

/** Makes each `##` section a group, and each of its table rows a subgroup. Only the first group starts open. Links to anchors are left out. */
export function sidebarOf(index: string): Item[] {
  const sections = index.split(/^## /m).slice(1);
  return sections.map((section, position) => {
    const [text = '', ...lines] = section.split('\n');
    return { text, collapsed: position > 0, items: lines.flatMap(itemsOf) };
  });
}

function itemsOf(line: string): Item[] {
  const items = [...line.matchAll(/\[([^\]]+)\]\(([^)#:]+)\)/g)].map(([, text = '', path = '']) => ({
    text,
    link: `/${sitePath(posix.join('docs', path)).replace(/index\.md$/, '')}`,
  }));
  const area = /^\| ([^|]+) \|/.exec(line)?.[1];
  if (area === undefined || items.length === 0) return items;
  return [{ text: area, collapsed: true, items }];
}
