// Makes NestJS microservices without a compiler for decorators.
import "reflect-metadata";
import { Controller, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { ClientProxyFactory, Ctx, Payload, Transport } from "@nestjs/microservices";

/**
 * Returns a module with one controller. A handler gets the payload and the context.
 * @param {Function} controller
 * @param {Record<string, Function>} patterns the decorator of each method, whose name is its pattern
 */
export function moduleOf(controller, patterns) {
  const methods = controller.prototype;
  for (const [name, pattern] of Object.entries(patterns)) {
    Payload()(methods, name, 0);
    Ctx()(methods, name, 1);
    pattern(name)(methods, name, Object.getOwnPropertyDescriptor(methods, name));
  }
  Controller()(controller);
  class App {}
  Module({ controllers: [controller] })(App);
  return App;
}

/**
 * Starts a microservice, and returns its client.
 * @param {Function} app
 * @param {object} options of both
 * @param {object} serverOptions
 */
export async function serve(app, options, serverOptions = {}) {
  const transport = Transport.RMQ;
  const service = await NestFactory.createMicroservice(app, { transport, options: { ...options, ...serverOptions } });
  await service.listen();
  return ClientProxyFactory.create({ transport, options });
}
