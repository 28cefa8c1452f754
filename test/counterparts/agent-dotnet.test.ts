/** Builds the .NET example without a package source, and follows its page. */

import { mkdtempSync, rmSync } from 'node:fs';
import { cp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { PAYMENTS } from '../fakes/instance/instance-clients.ts';
import { condaBin, MICROMAMBA } from './conda.ts';
import { counterpart, put, ROOT } from './support.ts';

const EXAMPLE = 'deploy/examples/dotnet';
const NO_SOURCES = '<configuration><packageSources><clear /></packageSources></configuration>';
/** With these, the SDK contacts nothing and leaves no build server running. */
const OFFLINE = {
  DOTNET_CLI_TELEMETRY_OPTOUT: 'true',
  DOTNET_NOLOGO: 'true',
  DOTNET_SKIP_FIRST_TIME_EXPERIENCE: 'true',
  DOTNET_GENERATE_ASPNET_CERTIFICATE: 'false',
  DOTNET_ADD_GLOBAL_TOOLS_TO_PATH: 'false',
  DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE: 'true',
  DOTNET_SKIP_WORKLOAD_INTEGRITY_CHECK: 'true',
  DOTNET_SDK_VULNERABILITY_CHECK_DISABLE: 'true',
  DOTNET_EnableDiagnostics: '0',
  DOTNET_CLI_USE_MSBUILD_SERVER: '0',
  MSBUILDDISABLENODEREUSE: '1',
  UseSharedCompilation: 'false',
  NuGetAudit: 'false',
  NUGET_CERT_REVOCATION_MODE: 'offline',
};

counterpart('a .NET program that signs through lastmile-agent', [MICROMAMBA], () => {
  let instance: RunningInstance;
  let guide: Guide;
  let home: string;
  let printed: string;
  beforeAll(async () => {
    const sdk = join(await condaBin('dotnet-sdk=10.0.401'), '../lib/dotnet');
    home = mkdtempSync(join(tmpdir(), 'dotnet-'));
    await cp(join(ROOT, EXAMPLE), join(home, EXAMPLE), { recursive: true });
    await put(join(home, 'nuget.config'), NO_SOURCES);
    instance = await startInstance();
    const env = {
      ...OFFLINE,
      HOME: home,
      TMPDIR: home,
      PATH: pathWithAgent(sdk),
      LASTMILE_INSTANCE: instance.directory,
    };
    guide = new Guide('docs/integrations/dotnet.md', { cwd: home, env, fill: { '/path/to/lastmile': home } });
    printed = await guide.next();
  });
  afterAll(async () => {
    await instance?.stop();
    if (home !== undefined) rmSync(home, { recursive: true });
  });
  const sign = (key) => `lastmile-agent exec --as payments -- dotnet sign/Sign.dll '${key}' < order.txt`;

  test('OpenSSL verifies the signature, and the audit log has it in the entry that the program printed', async () => {
    await guide.next();
    const found = await guide.run('lastmile audit find --signature order.sig --json');
    const leaf = Number(/entry (\d+)/.exec(printed)?.[1]);
    expect(JSON.parse(found.printed).findings[0].entries).toMatchObject([
      { leaf, subject: PAYMENTS, key: 'payments/jwt', operation: 'sign' },
    ]);
    expect(guide.left()).toEqual([]);
  });

  test("the page's check fails for another message", async () => {
    const { code, printed } = await guide.paste('lastmile public-key', { 'order.txt': 'nuget.config' });
    expect([code, printed]).toEqual([1, expect.stringContaining('Verification failure')]);
  });

  test.each([
    ['a forbidden key', sign('billing/invoices'), 1, 'not signed: POLICY_DENIED'],
    ['a key name with path syntax', sign('x/../payments/jwt'), 1, 'not signed: '],
    [
      'a stopped agent',
      'LASTMILE_TRANSIT_SOCKET=gone.sock dotnet sign/Sign.dll k',
      1,
      'no answer from the agent',
    ],
    ['no agent', 'dotnet sign/Sign.dll k', 2, 'usage: '],
  ])('reports %s, and writes no signature', async (_name, command, code, message) => {
    expect(await guide.run(`(${command} > none.sig)`)).toEqual({
      code,
      printed: expect.stringContaining(message),
    });
    expect((await guide.run('wc -c < none.sig')).printed).toBe('0\n');
  });

  test('the example is formatted as `dotnet format` would', async () => {
    const { code, printed } = await guide.run(
      `dotnet format whitespace ${EXAMPLE} --folder --verify-no-changes`,
    );
    expect(code, printed).toBe(0);
  });
});
