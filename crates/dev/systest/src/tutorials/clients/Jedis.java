// What clients.rs says, with jedis. A subscription ends with its connection: the program subscribes
// again.

import java.util.List;
import java.util.Set;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisCluster;
import redis.clients.jedis.JedisPubSub;
import redis.clients.jedis.JedisSentineled;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.exceptions.JedisException;

class Jedis {
  public static void main(String[] words) throws InterruptedException {
    Set<HostAndPort> places =
        Stream.of(words).skip(3)
            .map(port -> new HostAndPort("127.0.0.1", Integer.parseInt(port)))
            .collect(Collectors.toSet());
    UnifiedJedis redis = untilDone(() -> connect(words[1], places));
    switch (words[0]) {
      case "push" -> push(redis, words[2]);
      case "pop" -> pop(redis, words[2]);
      case "hear" -> hear(redis, words[2]);
      default -> throw new IllegalArgumentException(words[0]);
    }
  }

  static UnifiedJedis connect(String mode, Set<HostAndPort> places) {
    if (mode.equals("cluster")) return new JedisCluster(places);
    var options = DefaultJedisClientConfig.builder().build();
    return new JedisSentineled("mymaster", options, places, options);
  }

  static <T> T untilDone(Supplier<T> ask) throws InterruptedException {
    while (true) {
      try {
        return ask.get();
      } catch (JedisException error) {
        System.out.println("error " + error.toString().lines().findFirst().get());
        Thread.sleep(50);
      }
    }
  }

  static void push(UnifiedJedis redis, String key) throws InterruptedException {
    untilDone(() -> redis.setex(key + "session", 600, "who"));
    for (int round = 1; ; round++) {
      String number = Integer.toString(round);
      untilDone(() -> redis.lpush(key + "jobs", number));
      System.out.println("pushed " + number);
      untilDone(() -> redis.publish(key + "news", number));
      long left = untilDone(() -> redis.pttl(key + "session"));
      System.out.println("ends " + (System.currentTimeMillis() + left));
      Thread.sleep(20);
    }
  }

  static void pop(UnifiedJedis redis, String key) throws InterruptedException {
    while (true) {
      // Its own limit for an answer does not hold for what blocks.
      List<String> job = untilDone(() -> redis.brpop(2, key + "jobs"));
      if (job != null) System.out.println("popped " + job.get(1));
    }
  }

  static void hear(UnifiedJedis redis, String key) throws InterruptedException {
    var listener =
        new JedisPubSub() {
          @Override
          public void onSubscribe(String channel, int count) {
            System.out.println("subscribed");
          }

          @Override
          public void onMessage(String channel, String number) {
            System.out.println("heard " + number);
          }
        };
    untilDone(
        () -> {
          redis.subscribe(listener, key + "news");
          return true;
        });
  }
}
