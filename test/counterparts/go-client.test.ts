// @module-tag starts-first

import { cp, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, delimiter, join } from 'node:path';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { ownProtoFiles } from '../conformance/contract.ts';
import { startFakeBroker, workloadSvid } from '../integration/gateway/edge.ts';
import { GO_LIBRARY } from './go-program.ts';
import { built, counterpart, GO, goInstall, HERE, must, PROTOC, put, ROOT, run } from './support.ts';

const PROTO = join(ROOT, 'broker/proto');
const MODULE_FILES = ['go.mod', 'go.sum'].map((file) => join(GO_LIBRARY, file));

/** Starts a module with the library's pinned gRPC and generators. */
async function copyModule(directory: string): Promise<void> {
  for (const file of MODULE_FILES) await cp(file, join(directory, basename(file)));
}

counterpart('Go stubs from the standard generators', [GO, PROTOC], () => {
  test("all of Lastmile's .proto files, and none of Google's, give a package that compiles", async () => {
    const cwd = await mkdtemp(join(tmpdir(), 'lastmile-go-stubs-'));
    onTestFinished(() => rm(cwd, { recursive: true }));
    await copyModule(cwd);
    await goInstall(cwd, cwd, 'tool');
    const includes = [`--proto_path=${PROTO}`, `--proto_path=${PROTO}/third-party`];
    const outputs = ['--go_out=paths=source_relative:.', '--go-grpc_out=paths=source_relative:.'];
    const env = { PATH: `${cwd}${delimiter}${process.env['PATH']}` };
    await must('protoc', [...includes, ...outputs, ...ownProtoFiles()], { cwd, env });
    const compiled = await run('go', ['build', '-trimpath', './lastmile/v1'], { cwd });
    expect(compiled).toMatchObject({ code: 0 });
  }, 600_000);
});

counterpart('a Go client that uses the broker’s SPIFFE ID as the server name', [GO], () => {
  let place: string;
  beforeAll(async () => {
    const source = join(HERE, 'misnamed');
    place = await built('go-misnamed', [...MODULE_FILES, source], async (directory) => {
      await copyModule(join(directory, 'source'));
      await cp(join(source, 'main.go'), join(directory, 'source/main.go'));
      await must('go', ['build', '-trimpath', '-buildvcs=false', '-o', join(directory, 'misnamed'), '.'], {
        cwd: join(directory, 'source'),
      });
    });
  });

  test("a Go client that uses a SPIFFE ID as the server name gets an error that says to use the broker's DNS name", async () => {
    const scratch = await mkdtemp(join(tmpdir(), 'lastmile-misnamed-'));
    const broker = await startFakeBroker();
    try {
      const { certificatePem, keyPem } = await workloadSvid(broker.pki);
      const [certificate, key] = [join(scratch, 'svid.pem'), join(scratch, 'svid.key')];
      await put(certificate, certificatePem);
      await put(key, keyPem);
      const { stdout } = await run(join(place, 'misnamed'), [
        `127.0.0.1:${broker.gateway.port}`,
        certificate,
        key,
      ]);
      const told =
        /^rpc error: code = InvalidArgument desc = .*SPIFFE ID.*connect with the server's DNS name/;
      expect(stdout.trim().split('\n')).toEqual([expect.stringMatching(told), expect.stringMatching(told)]);
    } finally {
      await broker.stop();
      await rm(scratch, { recursive: true });
    }
  });
});
