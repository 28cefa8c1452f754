/** Asks the command line and the console as the auditor, and returns what each shows as plain words. */

import { readFileSync } from 'node:fs';
import { openConsole, textOf } from '../../../integration/audit/access-histories/console.ts';
import type { Deployment } from './deployment.ts';

export type Asker = Awaited<ReturnType<typeof openAsker>>;

/** Only a page has a space between a log's name and an entry's number. */
const flat = (text: string) => text.replaceAll(/\s+/g, ' ').replaceAll(' #', '#').trim();

export async function openAsker(deployment: Deployment) {
  const session = await openConsole(deployment.path(''));
  return {
    /** Types a command on a terminal. `conclusion` has the sentences of its first paragraph. */
    async screen(line: string) {
      const { code, printed } = await deployment.attempt('auditor', line, { isTTY: true });
      const [first] = printed.replace(/^Conclusion:/, '').split('\n\n');
      return { code, text: flat(printed), conclusion: flat(first).split(/(?<=\.) (?=\S)/) };
    },
    json: async (line: string) => JSON.parse((await deployment.attempt('auditor', `${line} --json`)).out),
    page: async (address: string) => pageOf(await session.get(address)),
    upload: async (file: string) => pageOf(await session.upload(file, readFileSync(deployment.path(file)))),
    [Symbol.asyncDispose]: () => session[Symbol.asyncDispose](),
  };
}

async function pageOf(response: Response) {
  const whole = await response.text();
  const html = whole.slice(whole.indexOf('<main'), whole.indexOf('</main>'));
  const links = [...html.matchAll(/<a href="([^"]*)"[^>]*>(.*?)<\/a>/gs)];
  return {
    status: response.status,
    text: wordsOf(html),
    links: links.map(([, href, text]) => ({ href: textOf(href), text: textOf(text) })),
    /** Returns the words of the section with this title, or ''. */
    section: (title: string) =>
      html
        .split(/(?=<section)/)
        .map(wordsOf)
        .find((words) => words.startsWith(title)) ?? '',
  };
}

function wordsOf(html: string): string {
  const shown = html.replaceAll(/<(svg|select)\b.*?<\/\1>/gs, '');
  return flat(textOf(shown.replaceAll(/<\/(p|li|d[dt]|t[dh]|h\d|div|label|summary)>/g, ' ')));
}
