/** Draws `mermaid` blocks as SVG during the build, so that a page needs no script and a syntax error stops the build. */

import mermaid from 'mermaid';
import verdana from 'mermaid/fonts/verdana.json' with { type: 'json' };
import type { MarkdownRenderer } from 'vitepress';

/** Mermaid's theme for each of the site's modes. theme/style.css shows one drawing and hides the other. */
const THEMES = { light: 'redux-color', dark: 'redux-dark-color' } as const;

/** Markdown is rendered synchronously, so Mermaid cannot load a type on demand. Add only types that GitHub draws. */
const TYPES = ['flowchart-v2', 'gantt', 'sequence', 'stateDiagram', 'timeline'];

mermaid.initialize({
  // Boxes are sized during the build. With a wide font, labels also fit in whichever font a browser substitutes.
  fontFamily: 'Verdana, "DejaVu Sans", sans-serif',
  fontTables: [verdana],
  sequence: { mirrorActors: false, width: 110, height: 44, actorMargin: 30 },
});
await mermaid.preload({ types: TYPES, themes: Object.values(THEMES) });

export function drawDiagrams(md: MarkdownRenderer): void {
  const renderCode = md.renderer.rules.fence;
  md.renderer.rules.fence = (tokens, index, ...rest) => {
    const { info, content } = tokens[index];
    if (info.trim() !== 'mermaid') return renderCode(tokens, index, ...rest);
    const drawings = Object.entries(THEMES).map(([mode, theme]) => {
      const { svg } = mermaid.renderSync(content, { id: `diagram-${index}-${mode}`, config: { theme } });
      // With v-html, Vue does not read the drawing as a template.
      return `<div class="diagram diagram-${mode}" v-html="${md.utils.escapeHtml(JSON.stringify(svg))}"></div>`;
    });
    return `${drawings.join('')}\n`;
  };
}
