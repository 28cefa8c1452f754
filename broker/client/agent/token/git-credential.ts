/** Answers git's credential helper protocol (git-credential(1)) with a GitHub App token. */

import type { Agent } from '../core/agent.ts';
import type { Settings } from '../core/settings.ts';
import { endpoint, readBounded } from './exchange.ts';
import { githubToken } from './github.ts';

const MAX_REQUEST_BYTES = 64 * 1024;
const END = /(^|\r?\n)\r?\n/;

/** True if git asks about https on the host that serves the repositories of this API. */
export function isForGitHub(request: string, api: URL): boolean {
  // GitHub's cloud has its API on a subdomain, and Enterprise Server under /api/v3.
  const host = api.pathname === '/' ? api.host.replace(/^api\./, '') : api.host;
  const lines = request.split(END)[0]!.split(/\r?\n/);
  const values = (name: string): string =>
    lines.flatMap((line) => (line.startsWith(`${name}=`) ? [line.slice(name.length + 1)] : [])).join('\n');
  return values('protocol') === 'https' && [host, `${host}:443`].includes(values('host').toLowerCase());
}

/** @returns the answer, which is empty if git should ask its next helper */
export async function gitCredential(
  action: string,
  settings: Settings,
  open: () => Promise<Agent>,
): Promise<string> {
  // There is nothing to store or erase, and git requires helpers to ignore unknown actions.
  if (action !== 'get') return '';
  const api = endpoint(settings, 'github-api');
  const request = await readBounded(process.stdin, 'standard input', MAX_REQUEST_BYTES, (text) =>
    END.test(text),
  );
  if (!isForGitHub(request, api)) return '';
  const { token, expires_at: expires } = await githubToken(settings, open);
  const expiry = expires ? `password_expiry_utc=${Math.floor(Date.parse(expires) / 1000)}\n` : '';
  return `username=x-access-token\npassword=${token}\n${expiry}`;
}
