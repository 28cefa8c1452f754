/** Configures VitePress to render the manual as GitHub does. SITE_BASE is the site's URL path, such as /lastmile/. */

import { fileURLToPath } from 'node:url';
import { defineConfig } from 'vitepress';
import { drawDiagrams } from './diagrams.ts';
import { sidebarOf } from './navigation.ts';
import { renderRowAnchors } from './row-anchors.ts';

const docs = fileURLToPath(new URL('..', import.meta.url));

function gitHubSlug(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}_ -]/gu, '')
    .replaceAll(' ', '-');
}

export default defineConfig({
  title: 'Lastmile',
  description: 'The manual of Lastmile, a key-use broker in front of HSMs',
  base: process.env['SITE_BASE'] ?? '/',
  srcDir: '.vitepress/.pages',
  metaChunk: true,
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  markdown: {
    // In the manual, <name>, {a,b}, :key: and {{ value }} are plain text.
    html: false,
    attrs: { disable: true },
    config(md) {
      md.disable('emoji');
      md.use(drawDiagrams);
      md.use(renderRowAnchors);
      const render = md.renderer.renderInline.bind(md.renderer);
      md.renderer.renderInline = (...args) => render(...args).replaceAll('{{', '&#123;&#123;');
    },
    anchor: { slugify: gitHubSlug },
  },
  // The search index is one large chunk, which loads on the first search.
  vite: { build: { chunkSizeWarningLimit: 3000 } },
  themeConfig: {
    nav: [
      { text: 'Contents', link: '/' },
      { text: 'Runbooks', link: '/runbooks/' },
      { text: 'CLI', link: '/reference/cli' },
    ],
    sidebar: sidebarOf(docs),
    outline: [2, 3],
    search: {
      provider: 'local',
      // Keeps error reasons, metrics and settings, such as TOKEN_UNREACHABLE, in one piece.
      options: { miniSearch: { options: { tokenize: (text) => text.match(/[\p{L}\p{N}_]+/gu) ?? [] } } },
    },
  },
});
