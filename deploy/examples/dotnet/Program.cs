// Signs standard input through lastmile-agent, and writes the signature to standard output.
// See docs/integrations/dotnet.md.

using System.Net.Http.Json;
using System.Net.Sockets;
using System.Text.Json;

var socketPath = Environment.GetEnvironmentVariable("LASTMILE_TRANSIT_SOCKET");
if (args is not [var key] || string.IsNullOrEmpty(socketPath))
{
    Console.Error.WriteLine("usage: lastmile-agent exec --as PROFILE -- dotnet Sign.dll KEY < MESSAGE");
    return 2;
}

// In a service, create one client and share it.
using var agent = new HttpClient(new SocketsHttpHandler { UseProxy = false, ConnectCallback = ConnectAsync })
{
    BaseAddress = new Uri("http://localhost/v1/transit/"),
    // The agent has its own deadlines, and the default of 100 seconds would end a wait for approval.
    Timeout = Timeout.InfiniteTimeSpan,
};

using var message = new MemoryStream();
await Console.OpenStandardInput().CopyToAsync(message);

try
{
    var request = new { input = Convert.ToBase64String(message.ToArray()) };
    using var response = await agent.PostAsJsonAsync($"sign/{Uri.EscapeDataString(key)}", request);
    var body = await response.Content.ReadFromJsonAsync<JsonElement>();
    if (!response.IsSuccessStatusCode)
    {
        Console.Error.WriteLine($"not signed: {body.GetProperty("errors")[0]}");
        return 1;
    }

    // The signature has the form vault:vVERSION:BASE64.
    var data = body.GetProperty("data");
    var signature = Convert.FromBase64String(data.GetProperty("signature").ToString().Split(':')[2]);
    await Console.OpenStandardOutput().WriteAsync(signature);

    var version = data.GetProperty("key_version");
    var log = data.GetProperty("log");
    Console.Error.WriteLine($"version {version}, entry {log.GetProperty("leaf_index")} of {log.GetProperty("origin")}");
    return 0;
}
catch (HttpRequestException error)
{
    Console.Error.WriteLine($"no answer from the agent at {socketPath}: {error.GetBaseException().Message}");
    return 1;
}

async ValueTask<Stream> ConnectAsync(SocketsHttpConnectionContext context, CancellationToken cancellation)
{
    var socket = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
    try
    {
        await socket.ConnectAsync(new UnixDomainSocketEndPoint(socketPath), cancellation);
        return new NetworkStream(socket, ownsSocket: true);
    }
    catch
    {
        socket.Dispose();
        throw;
    }
}
