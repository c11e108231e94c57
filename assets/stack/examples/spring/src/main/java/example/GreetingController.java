package example;

import jakarta.servlet.http.HttpServletRequest;

import org.springframework.beans.factory.annotation.Value;
import org.springframework.cloud.context.config.annotation.RefreshScope;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;

/** Spring builds this controller again when the key config/web/greeting changes. */
@RefreshScope
@RestController
public class GreetingController {

	private final String greeting;

	private final RestClient web;

	public GreetingController(@Value("${greeting}") String greeting, RestClient.Builder clients) {
		this.greeting = greeting;
		this.web = clients.clone().baseUrl("http://web").build();
	}

	@GetMapping("/greeting")
	public String greet(HttpServletRequest request) {
		return this.greeting + " from " + request.getLocalPort();
	}

	/** Asks the passing instances in turn. */
	@GetMapping("/balanced")
	public String askAnyInstance() {
		return this.web.get().uri("/greeting").retrieve().body(String.class);
	}

}
