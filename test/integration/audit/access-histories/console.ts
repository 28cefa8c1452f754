/** Runs `lastmile console` for the auditor, and fetches its pages without a browser. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { MAIN } from '../../../fakes/commands/run-command.ts';

export async function openConsole(directory: string) {
  const args = [MAIN, 'console', '--instance', directory, '--as', 'auditor', '--timeout', '60'];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(child, 'close');
  const [printed] = await Promise.race([once(child.stdout, 'data'), ended]);
  const [address] = /http:\S+/.exec(String(printed))!;
  const { headers } = await fetch(address, { redirect: 'manual' });
  const base = new URL(headers.get('location')!, address);
  const [cookie] = headers.get('set-cookie')!.split(';');
  const get = (address: string) => fetch(new URL(address, base), { headers: { cookie } });
  return {
    /** Takes an address such as `key?name=payments/jwt`, or a link of a page. */
    get,
    /** Sends a file as the page's script does, and returns the answer's page. */
    upload: (name: string, body: Uint8Array) =>
      fetch(`${base}find?${new URLSearchParams({ name })}`, {
        method: 'POST',
        headers: { cookie, 'content-type': 'application/octet-stream' },
        body,
      }),
    /** Returns the text of each listed change, by the entry that it cites. */
    async changes(period: { since: string; until: string }): Promise<Map<number, string>> {
      const unfolded = { ...period, all: 'changes-most-dangerous-first' };
      const response = await get(`access?${new URLSearchParams(unfolded)}`);
      const page = await response.text();
      if (!response.ok) throw new Error(`the console answered ${response.status}: ${page}`);
      const section = page.slice(page.lastIndexOf('Changes, most dangerous first'));
      const parts = section
        .replaceAll(/<details.*?<\/details>/gs, '')
        .split('<span class="leaf">#')
        .slice(1);
      return new Map(parts.map((part) => [Number.parseInt(part, 10), textOf(part)]));
    },
    async [Symbol.asyncDispose]() {
      child.kill();
      await ended;
    },
  };
}

export function textOf(html: string): string {
  return html.replaceAll(/<[^>]*>/g, '').replaceAll(/&#(\d+);/g, (_, code) => String.fromCharCode(code));
}
