/** Renders `<a id="name"></a>`, with which a table's row becomes a link's target. All other HTML stays text. */

import type { MarkdownRenderer } from 'vitepress';

const ANCHOR = /^<a id="[a-z0-9-]+"><\/a>/;

export function renderRowAnchors(md: MarkdownRenderer): void {
  md.inline.ruler.before('html_inline', 'row_anchor', (state, isSilent) => {
    const anchor = ANCHOR.exec(state.src.slice(state.pos, state.posMax))?.[0];
    if (anchor === undefined) return false;
    if (!isSilent) state.push('html_inline', '', 0).content = anchor;
    state.pos += anchor.length;
    return true;
  });
}
