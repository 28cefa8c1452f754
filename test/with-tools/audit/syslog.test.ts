// rsyslog and syslog-ng as receivers, with their default limits, over TCP and over TLS with a client certificate.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { machine, tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { expect, it, onTestFailed, onTestFinished, vi } from 'vitest';
import { openExporter } from '../../../broker/api/egress/child/sinks/exporter.ts';
import { jsonLine, type SentEntry } from '../../../broker/api/egress/child/sinks/formats.ts';
import type { SinkConfig } from '../../../broker/api/egress/sink-protocol.ts';
import { joinParts, SOURCE, sentEntry, sinkCertificates, sinkOf } from '../../fakes/audit/sinks.ts';
import { freePorts } from '../../fakes/network/free-port.ts';

const ROOT = fileURLToPath(new URL('../../../node_modules/.syslog-daemons', import.meta.url));
const LIBRARIES = ['usr/lib', 'lib'].map((directory) => `${ROOT}/${directory}/${machine()}-linux-gnu`);

/** Each daemon listens on `port` for TCP and on the next port for TLS, and writes parsed messages to `at/out`. */
const DAEMONS = {
  rsyslogd: (at: string, port: number) => ({
    args: ['-n', '-iNONE', '-f', `${at}/conf`, '-M', `${LIBRARIES[0]}/rsyslog`],
    conf: `global(defaultNetstreamDriverCAFile="${at}/ours.ca" defaultNetstreamDriverCertFile="${at}/ours.crt"
        defaultNetstreamDriverKeyFile="${at}/ours.key")
      module(load="imtcp")
      template(name="parsed" type="string"
        string="%syslogfacility-text%.%syslogseverity-text% %timereported:::date-unixtimestamp% %hostname% %app-name% %msgid%|%msg%\\n")
      ruleset(name="out") { action(type="omfile" file="${at}/out" template="parsed") }
      input(type="imtcp" address="127.0.0.1" port="${port}" ruleset="out")
      input(type="imtcp" address="127.0.0.1" port="${port + 1}" ruleset="out"
        streamDriver.name="ossl" streamDriver.mode="1" streamDriver.authMode="x509/certvalid")\n`,
  }),
  'syslog-ng': (at: string, port: number) => ({
    args: [
      '-F',
      '--no-caps',
      `--cfgfile=${at}/conf`,
      `--persist-file=${at}/persist`,
      `--pidfile=${at}/pid`,
      `--control=${at}/control`,
      `--module-path=${globSync(`${ROOT}/usr/lib/syslog-ng/[0-9]*`)[0]}`,
    ],
    conf: `@version: 3.38
      options { keep-hostname(yes); use-dns(no); };
      log {
        source {
          syslog(ip(127.0.0.1) port(${port}) transport(tcp));
          syslog(ip(127.0.0.1) port(${port + 1}) transport(tls)
            tls(ca-file("${at}/ours.ca") cert-file("${at}/ours.crt") key-file("${at}/ours.key")));
        };
        destination { file("${at}/out" template("$FACILITY.$LEVEL $UNIXTIME $HOST $PROGRAM $MSGID|$MESSAGE\\n")); };
        flags(flow-control);
      };\n`,
  }),
};

const entriesFrom = (leaf: number): SentEntry[] => [
  sentEntry(leaf, { decision: 'deny', key: '\n42 <13>1 forged \u001b[2J\0 ü😀' }),
  sentEntry(leaf + 1, { detail: 'é"\\x'.repeat(9_000) }),
  ...Array.from({ length: 498 }, (_, i) => sentEntry(leaf + 2 + i)),
];

it.each(Object.entries(DAEMONS))(
  '%s receives intact every entry that is reported as delivered',
  async (name, settings) => {
    if (!existsSync(ROOT)) throw new Error(`${ROOT} is missing: run deploy/bootstrap.sh --all`);
    const at = mkdtempSync(join(tmpdir(), 'lastmile-syslog-'));
    const [ours, other] = [await sinkCertificates(at, 'ours'), await sinkCertificates(at, 'other')];
    const port = await freePorts();
    const { args, conf } = settings(at, port);
    writeFileSync(`${at}/conf`, conf);
    const env = { LD_LIBRARY_PATH: [...LIBRARIES, `${ROOT}/usr/lib/syslog-ng`].join(':') };
    const daemon = spawn(`${ROOT}/usr/sbin/${name}`, args, { env, stdio: ['ignore', 'ignore', 'pipe'] });
    const ended = once(daemon, 'close');
    const said = text(daemon.stderr);
    onTestFailed(async () => void process.stderr.write(await said));
    onTestFinished(async () => {
      daemon.kill('SIGKILL');
      await ended;
      rmSync(at, { recursive: true });
    });
    const send = (sink: Partial<SinkConfig>, leaf: number) =>
      openExporter(sinkOf({ format: 'syslog', ...sink }), SOURCE)(entriesFrom(leaf));
    const tcp = { url: `tcp://127.0.0.1:${port}` };
    const tls = { url: `tls://localhost:${port + 1}`, ...ours };

    await vi.waitFor(() => send(tcp, 0), 20_000);
    await expect(
      send({ ...tls, ...other, caFile: ours.caFile }, 1_000),
      'a refused client',
    ).rejects.toThrow();
    await expect(send({ ...tls, caFile: other.caFile }, 1_000)).rejects.toThrow('certificate');
    await expect(send({ ...tls, url: `tls://127.0.0.1:${port + 1}` }, 1_000)).rejects.toThrow('altnames');
    await send(tls, 500);

    const lines = () =>
      readFileSync(`${at}/out`, 'utf8')
        .trimEnd()
        .split('\n')
        .map((line) => line.split('|'));
    const expected = [...entriesFrom(0), ...entriesFrom(500)].map((entry) => jsonLine(entry, SOURCE));
    await vi.waitFor(
      () => expect(joinParts(lines().map(([, message]) => message!))).toEqual(expected),
      20_000,
    );
    expect([...new Set(lines().map(([header]) => header))]).toEqual([
      'local0.warning 1772366400 broker-1 lastmile key-use',
      'local0.info 1772366400 broker-1 lastmile part',
      'local0.info 1772366400 broker-1 lastmile key-use',
    ]);

    daemon.kill('SIGSTOP');
    await expect(send({ ...tcp, timeoutMs: 300 }, 1_000), 'its kernel takes the bytes').rejects.toThrow(
      'no answer in time',
    );
  },
);
