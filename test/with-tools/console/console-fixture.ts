/** Runs the built `lastmile console` for an instance, and opens it in Chromium. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { MAIN } from '../../fakes/instance/instance.ts';
import type { At } from '../../fakes/instance/instance-clients.ts';
import { openBrowser } from './browser.ts';

/** `args` are further options, such as `--as auditor`. The caller must call `close`. */
export async function openConsole(
  { directory }: At,
  args: readonly string[] = [],
  { program = MAIN, bundle = 'pki/ca.crt' } = {},
) {
  const child = spawn(process.execPath, [program, 'console', '--json', '--instance', directory, ...args]);
  const [errors, closed] = [text(child.stderr), once(child, 'close')];
  const [output] = await Promise.race([once(child.stdout, 'data'), closed]);
  if (child.exitCode !== null) throw new Error(`lastmile console failed: ${await errors}`);
  const { address } = JSON.parse(String(output)) as { address: string };
  const browser = await openBrowser(readFileSync(join(directory, bundle), 'utf8'));
  const { page, context, complaints } = await browser.visit();
  page.setDefaultTimeout(120_000);
  await page.goto(address);
  const base = page.url();
  return {
    page,
    context,
    complaints,
    /** Opens a console address, such as `/key?name=payments/jwt`. */
    go: (path: string) => page.goto(base + path.slice(1)),
    /** Waits until the page that `action` opens has loaded and run its script. Playwright's actions return earlier. */
    async follow(action: () => Promise<unknown>): Promise<void> {
      await Promise.all([page.waitForEvent('load'), action()]);
    },
    /** Fails if the page scrolls sideways. Saves screenshots if LASTMILE_TEST_PICTURES names a directory. */
    async checkLayouts(name: string): Promise<void> {
      const pictures = process.env['LASTMILE_TEST_PICTURES'];
      for (const width of [390, 1280]) {
        await page.setViewportSize({ width, height: 900 });
        for (const colorScheme of pictures === undefined ? [] : (['dark', 'light'] as const)) {
          await page.emulateMedia({ colorScheme });
          await page.screenshot({
            path: join(pictures!, `${name}-${width}-${colorScheme}.png`),
            fullPage: true,
          });
        }
        const needed = Number(await page.evaluate('document.documentElement.scrollWidth'));
        if (needed > width) throw new Error(`${name} needs ${needed} px on a screen of ${width} px`);
      }
    },
    /** Returns the command's exit code and standard error. */
    async close() {
      await browser.close();
      child.kill('SIGINT');
      return { code: (await closed)[0] as number | null, errors: await errors };
    },
  };
}
