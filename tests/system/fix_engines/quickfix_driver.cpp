// Usage: driver SETTINGS DICTIONARY. Sends each line of its input, such as 35=D|11=a|, and prints what happens.
#include <algorithm>
#include <iostream>
#include <mutex>
#include <quickfix/Application.h>
#include <quickfix/FileStore.h>
#include <quickfix/Session.h>
#include <quickfix/SocketInitiator.h>

void print(std::string line) {
    static std::mutex mutex;
    std::lock_guard<std::mutex> lock(mutex);
    std::replace(line.begin(), line.end(), '\1', '|');
    std::cout << line << std::endl;
}

struct Driver : FIX::NullApplication {
    void onLogon(const FIX::SessionID&) override { print("logon"); }
    void toAdmin(FIX::Message& message, const FIX::SessionID&) override { print("sent|" + message.toString()); }
    void fromAdmin(const FIX::Message& message, const FIX::SessionID&) throw() override {
        print("admin|" + message.toString());
    }
    void fromApp(const FIX::Message& message, const FIX::SessionID&) throw() override {
        print("got|" + message.toString());
    }
};

struct Events : FIX::NullLog, FIX::LogFactory {
    void onEvent(const std::string& text) override { print("event|" + text); }
    FIX::Log* create() override { return this; }
    FIX::Log* create(const FIX::SessionID&) override { return this; }
    void destroy(FIX::Log*) override {}
};

int main(int, char** arguments) {
    FIX::SessionSettings settings(arguments[1]);
    FIX::DataDictionary dictionary(arguments[2]);
    FIX::FileStoreFactory store(settings);
    Driver driver;
    Events events;
    FIX::SocketInitiator initiator(driver, store, settings, events);
    initiator.start();
    for (std::string line; std::getline(std::cin, line);) {
        line = "8=FIX.4.4|9=0|" + line + "10=000|";
        std::replace(line.begin(), line.end(), '|', '\1');
        FIX::Message message(line, dictionary, false);
        FIX::Session::sendToTarget(message, *settings.getSessions().begin());
    }
    initiator.stop();
}
