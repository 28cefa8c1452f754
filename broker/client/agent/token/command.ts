/** The `lastmile-agent token` command, which prints a short-lived credential for another service. */

import { printOutput } from '../../../common/fs/standard-streams.ts';
import { asciiJson } from '../../../common/text/ascii-json.ts';
import type { Command } from '../core/service.ts';
import { UsageError } from '../core/settings.ts';
import { dpopHeaders } from './dpop.ts';
import { gitCredential } from './git-credential.ts';
import { githubToken } from './github.ts';
import { oauthToken } from './oauth.ts';

const USAGE = 'oauth | dpop | github | git-credential ACTION';

export const TOKEN: Command = {
  name: 'token',
  summary: 'Print an OAuth access token or a GitHub App token, or act as a git credential helper',
  usage: USAGE,
  options: [
    { name: 'key', value: 'KEY', help: 'the key that signs the JWT' },
    { name: 'json', help: 'print the token with its expiry and scope as JSON' },
    {
      name: 'http-timeout',
      value: 'DURATION',
      default: '30s',
      help: 'deadline of the request for the token',
    },
    { name: 'token-url', value: 'URL', help: "oauth: the server's token endpoint" },
    { name: 'client-id', value: 'ID', help: 'oauth: the client ID' },
    { name: 'audience', value: 'TEXT', help: "oauth: the assertion's `aud` (default: the token URL)" },
    { name: 'algorithm', value: 'ALG', help: 'oauth: the JOSE algorithm, if the key has several' },
    { name: 'scope', value: 'SCOPE', multiple: true, help: 'oauth: a scope to request' },
    {
      name: 'param',
      value: 'NAME=VALUE',
      multiple: true,
      help: 'oauth: another parameter, such as resource',
    },
    { name: 'assertion', help: 'oauth: print the client assertion instead of sending it' },
    {
      name: 'grant',
      value: 'NAME',
      default: 'client-credentials',
      help: 'oauth: client-credentials or jwt-bearer',
    },
    { name: 'subject', value: 'TEXT', help: "oauth: the jwt-bearer grant's `sub` (default: the client ID)" },
    {
      name: 'client-certificate',
      value: 'PATH',
      help: "oauth: send the thumbprints of the key's certificate, from this file or folder",
    },
    { name: 'dpop', help: 'oauth: bind the token to the key, and print the JSON that `token dpop` reads' },
    { name: 'dpop-key', value: 'KEY', help: 'oauth: like --dpop, but bind the token to this key' },
    { name: 'url', value: 'URL', help: 'dpop: the URL of the request to the resource' },
    { name: 'method', value: 'METHOD', default: 'GET', help: "dpop: the request's HTTP method" },
    { name: 'nonce', value: 'TEXT', help: "dpop: the resource's last DPoP-Nonce header" },
    { name: 'github-api', value: 'URL', default: 'https://api.github.com', help: 'github: the REST API' },
    { name: 'app-id', value: 'ID', help: "github: the app's client ID or app ID" },
    { name: 'installation-id', value: 'N', help: "github: the installation's ID" },
    { name: 'repository', value: 'NAME', multiple: true, help: 'github: limit the token to this repository' },
    { name: 'permission', value: 'NAME=LEVEL', multiple: true, help: 'github: limit it to this permission' },
  ],
  async run([kind, ...rest], settings, open) {
    if (kind === 'git-credential' && rest.length === 1) {
      await printOutput(await gitCredential(rest[0]!, settings, open));
    } else if (kind === 'dpop' && rest.length === 0) {
      const headers = await dpopHeaders(settings, open);
      const lines = Object.entries(headers).map((header) => header.join(': '));
      await printOutput(`${settings.flag('json') ? asciiJson(JSON.stringify(headers)) : lines.join('\n')}\n`);
    } else if ((kind === 'oauth' || kind === 'github') && rest.length === 0) {
      const json = settings.flag('json');
      const credential = await (kind === 'oauth' ? oauthToken : githubToken)(settings, open);
      await printOutput(
        `${json || credential['dpop'] ? asciiJson(JSON.stringify(credential)) : credential.token}\n`,
      );
    } else throw new UsageError(`write lastmile-agent token ${USAGE}`);
  },
};
