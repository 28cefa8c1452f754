import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { isForGitHub } from './git-credential.ts';

it.each([
  ['https://api.github.com', 'protocol=https\nhost=github.com\n', true],
  ['https://api.github.com', 'protocol=https\r\nhost=GitHub.com:443\r\n\r\n', true],
  ['https://api.acme.ghe.com', 'protocol=https\nhost=acme.ghe.com', true],
  ['https://api.example/api/v3', 'protocol=https\nhost=api.example', true],
  ['https://git.example/api/v3', 'protocol=https\nhost=github.com', false],
  ['https://api.github.com', 'protocol=http\nhost=github.com', false],
  ['https://api.github.com', 'protocol=https\nhost=github.com.example', false],
  ['https://api.github.com', 'protocol=https\nhost=github.com:8443', false],
  ['https://api.github.com', 'protocol=https\nhost=a.example\nhost=github.com', false],
  ['https://api.github.com', 'protocol=https\nusername=a\rhost=github.com', false],
  ['https://api.github.com', 'protocol=https\n\nhost=github.com', false],
])(
  'decides whether the GitHub API %s serves the host in the git credential request %j (expected: %s)',
  (api, request, expected) => {
    expect(isForGitHub(request, new URL(api))).toBe(expected);
  },
);

it('never matches a git request that names another host', async () => {
  const line = fc.oneof(fc.string(), fc.constantFrom('protocol=https', 'host=git.example', '', '\r'));
  const property = fc.property(fc.array(line), (lines) => {
    return !isForGitHub(['host=other.example', ...lines].join('\n'), new URL('https://git.example/api/v3'));
  });
  await fc.assert(property, { numRuns: 500 });
});
