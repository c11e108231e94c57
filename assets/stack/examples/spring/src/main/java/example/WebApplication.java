package example;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.loadbalancer.LoadBalanced;
import org.springframework.context.annotation.Bean;
import org.springframework.web.client.RestClient;

/** A service that registers itself, reads its settings from keys, and calls itself. */
@SpringBootApplication
public class WebApplication {

	public static void main(String[] args) {
		SpringApplication.run(WebApplication.class, args);
	}

	/** Its clients take the host of a URL as the name of a service. */
	@Bean
	@LoadBalanced
	RestClient.Builder balancedClients() {
		return RestClient.builder();
	}

}
