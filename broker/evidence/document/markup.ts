/** Builds HTML from templates that escape every interpolated value. */

import { escapeHidden } from '../../../policy/names/display-text.ts';

/** Trusted HTML. Only constants and the results of `html` may be wrapped in it. */
export class Markup {
  readonly source: string;

  constructor(source: string) {
    this.source = source;
  }
}

type Content = Markup | string | number | false | undefined | readonly Content[];

/** Attribute values must be in double quotes. `false` and `undefined` produce nothing. */
export function html(parts: TemplateStringsArray, ...values: readonly Content[]): Markup {
  return new Markup(parts.reduce((source, part, i) => source + sourceOf(values[i - 1]) + part));
}

function sourceOf(content: Content): string {
  if (content instanceof Markup) return content.source;
  if (content === false || content === undefined) return '';
  if (typeof content === 'object') return content.map(sourceOf).join('');
  return escapeHidden(String(content)).replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);
}

/** Wraps `content` in a link to a console address. Reports use one that returns only the content. */
export type Linker = (href: string | undefined, content: Markup) => Markup;

/** Makes a console address relative, which keeps it under the session's path and rules out other origins. */
export function relative(href: string): string {
  return `./${href.replace(/^\//, '')}`;
}
