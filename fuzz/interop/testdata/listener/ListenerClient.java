import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.DescribeTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicCollection;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.internals.Topic;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.message.MetadataRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.common.requests.DescribeQuorumRequest;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;
import org.apache.kafka.common.requests.ResponseHeader;

/** Prints what Kafka's Java client reads from a listener. The arguments are "admin" or "versions", and HOST:PORT. */
public final class ListenerClient {
    private ListenerClient() {}

    public static void main(String[] args) throws Exception {
        if (args[0].equals("admin")) {
            try (Admin admin = Admin.create(Map.of("bootstrap.servers", args[1]))) {
                describe(admin);
            }
            return;
        }
        String[] address = args[1].split(":");
        try (Socket socket = new Socket(address[0], Integer.parseInt(address[1]))) {
            checkVersions(socket);
        }
    }

    private static void describe(Admin admin) throws ExecutionException, InterruptedException {
        admin.describeCluster().nodes().get().stream().map(n -> "node " + n.id() + " " + n.host() + ":" + n.port())
            .sorted().forEach(System.out::println);
        printResult(admin.describeMetadataQuorum().quorumInfo().thenApply(q -> "quorum " + q.leaderId() + " "
            + q.leaderEpoch() + " " + q.voters().stream().map(v -> v.replicaId()).sorted().toList()));

        Set<String> names = new TreeSet<>(admin.listTopics().names().get());
        var pages = new DescribeTopicsOptions().partitionSizeLimitPerResponse(1);
        var topics = admin.describeTopics(names, pages).allTopicNames().get();
        for (String name : names) {
            Uuid id = topics.get(name).topicId();
            print("by name", topics.get(name));
            print("by id", admin.describeTopics(TopicCollection.ofTopicIds(List.of(id))).allTopicIds().get().get(id));
        }
        printResult(admin.describeTopics(List.of("absent")).allTopicNames());
        printResult(admin.describeTopics(TopicCollection.ofTopicIds(List.of(new Uuid(7, 7)))).allTopicIds());
        printResult(admin.createTopics(List.of(new NewTopic("new", 1, (short) 1))).all());
        printResult(admin.deleteTopics(names).all());
    }

    private static void print(String how, TopicDescription topic) {
        var p = topic.partitions().get(0);
        System.out.println(how + " " + topic.name() + " " + (p.leader() == null ? "none" : p.leader().id()) + " "
            + p.replicas().stream().map(Node::id).sorted().toList() + " "
            + p.isr().stream().map(Node::id).sorted().toList());
    }

    private static void printResult(KafkaFuture<?> call) throws InterruptedException {
        try {
            System.out.println(call.get());
        } catch (ExecutionException e) {
            System.out.println(e.getCause().getClass().getSimpleName() + ": " + e.getCause().getMessage());
        }
    }

    /** Sends each version that the listener advertises, and prints the response or that Kafka has no such version. */
    private static void checkVersions(Socket socket) throws IOException {
        var advertised = (ApiVersionsResponseData) exchange(socket, ApiKeys.API_VERSIONS, (short) 0);
        for (var api : advertised.apiKeys()) {
            ApiKeys key = ApiKeys.forId(api.apiKey());
            for (short version = api.minVersion(); version <= api.maxVersion(); version++) {
                boolean defined = key.oldestVersion() <= version && version <= key.latestVersion(true);
                System.out.println(key.name + " " + version + " "
                        + (defined ? exchange(socket, key, version) : "undefined"));
            }
        }
    }

    /** Returns a response. It throws unless Kafka encodes that response to the same bytes as the listener did. */
    private static ApiMessage exchange(Socket socket, ApiKeys key, short version) throws IOException {
        ApiMessageType type = key.messageType;
        ApiMessage request = switch (key) {
            case METADATA -> new MetadataRequestData().setTopics(version == 0 ? List.of() : null);
            case DESCRIBE_QUORUM -> DescribeQuorumRequest.singletonRequest(Topic.CLUSTER_METADATA_TOPIC_PARTITION);
            default -> type.newRequest();
        };
        var header = new RequestHeader(key, version, "test", 1);
        ByteBuffer frame = RequestUtils.serialize(header.data(), header.headerVersion(), request, version);
        var out = new DataOutputStream(socket.getOutputStream());
        out.writeInt(frame.remaining());
        out.write(frame.array(), 0, frame.remaining());

        var in = new DataInputStream(socket.getInputStream());
        ByteBuffer body = ByteBuffer.wrap(in.readNBytes(in.readInt()));
        ResponseHeader.parse(body, type.responseHeaderVersion(version));
        ApiMessage response = type.newResponse();
        response.read(new ByteBufferAccessor(body.duplicate()), version);
        if (!MessageUtil.toByteBufferAccessor(response, version).buffer().equals(body)) {
            throw new IOException("Kafka encodes version " + version + " differently: " + response);
        }
        return response;
    }
}
