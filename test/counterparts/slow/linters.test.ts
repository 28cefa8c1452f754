import { delimiter, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { startReviewed } from '../../fakes/instance/reviewed-instance.ts';
import { built, counterpart, GO, goInstall, HERE, must, PYTHON } from '../support.ts';

const MODULE = join(HERE, 'zlint');
const PKILINT = '0.13.3';

counterpart(
  'checking issued certificates with zlint and pkilint through `audit relint`',
  [GO, PYTHON],
  () => {
    it('`audit relint` checks issued certificates with zlint and pkilint, and reports their findings and pkilint’s version', {
      timeout: 900_000,
    }, async () => {
      const zlint = await built(
        'zlint',
        [MODULE],
        async (place) => void (await goInstall(MODULE, place, 'github.com/zmap/zlint/v3/cmd/zlint')),
      );
      const { directory, stop } = await startReviewed();
      onTestFinished(async () => void (await stop()));
      // The venv is not cached, because its scripts contain their own path.
      const venv = join(directory, 'venv');
      await must('python3', ['-m', 'venv', venv]);
      await must(join(venv, 'bin/pip'), ['install', `pkilint==${PKILINT}`]);
      const relint = async (...more: string[]) => {
        const argv = [
          'audit',
          'relint',
          '--since',
          '1h',
          '--certificates',
          'issued',
          '--json',
          '--instance',
          directory,
          ...more,
        ];
        return JSON.parse(
          (await typeIn(directory, argv, '', { PATH: [zlint, join(venv, 'bin')].join(delimiter) })).out,
        );
      };
      expect(await relint()).toMatchObject({
        linted: 1,
        findings: [],
        linters: [{ name: 'zlint' }, { name: 'pkilint', version: PKILINT }],
      });
      expect((await relint('--zlint-sources', 'CABF_BR')).findings).toContainEqual(
        expect.objectContaining({ by: 'zlint', what: 'error e_ca_country_name_missing' }),
      );
    });
  },
);
