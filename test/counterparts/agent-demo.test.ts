import { mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { P11_KIT_CLIENT } from '../demos/integrations/jar.ts';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { condaBin, MICROMAMBA } from './conda.ts';
import { counterpart, JAVAC, must, ROOT } from './support.ts';

const P11_KIT = { what: P11_KIT_CLIENT, from: 'Debian: apt-get install p11-kit-modules' };
const demo = (PATH: string) =>
  must(process.execPath, [`${ROOT}test/demos/integrations/main.ts`], { env: { PATH } });

function pathWithout(...tools) {
  const folder = mkdtempSync(join(tmpdir(), 'lastmile-path-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  symlinkSync(process.execPath, join(folder, 'node'));
  for (const name of readdirSync('/usr/bin'))
    if (!['node', ...tools].includes(name)) symlinkSync(join('/usr/bin', name), join(folder, name));
  return folder;
}

counterpart(
  'the demo of signing with third-party tools (`npm run demo:integrations`)',
  [MICROMAMBA, JAVAC, P11_KIT],
  () => {
    it('signs a JAR after two approvals and a file with cosign, and finds both in the audit log', async () => {
      const printed = await demo(pathWithAgent(await condaBin('cosign=3.0.4')));
      expect(printed).toMatch(
        /waiting for approval \w+ at https:.*approved: 1 of 2.*approved: 2 of 2.*jar signed/s,
      );
      expect(printed.match(/ ok +audit entry \d+/g)).toHaveLength(2);
    });

    it('skips the JAR demo and prints an install command if jarsigner is missing, but still runs the cosign demo', async () => {
      const printed = await demo(`${await condaBin('cosign=3.0.4')}:${pathWithout('jarsigner')}`);
      expect(printed).toContain(
        'jarsigner is missing. Install it with: apt-get install default-jdk-headless',
      );
      expect(printed).toMatch(/skipped +missing: jarsigner\n.* ok +audit entry/);
    });

    it('exits 1 if both jarsigner and cosign are missing', async () => {
      await expect(demo(pathWithout('jarsigner', 'cosign'))).rejects.toThrow(/ended with 1:.*No part ran/s);
    });
  },
);
